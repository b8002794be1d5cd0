"""Producer and consumer spans, if OpenTelemetry is installed."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from typing import Any

from ._events import Message
from ._verdicts import Retry

try:
    from opentelemetry import context, trace
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator
except ImportError:
    _is_installed = False
else:
    _is_installed = True
    _tracer = trace.get_tracer("millrace")
    # CloudEvents prescribes this format, whatever the application uses for its headers.
    _propagator = TraceContextTextMapPropagator()


def _attributes(destination: str, operation: str, event_id: str) -> dict[str, str]:
    return {
        "messaging.system": "millrace",
        "messaging.destination.name": destination,
        "messaging.operation.type": operation,
        "messaging.message.id": event_id,
    }


def start_send(
    destination: str, event: dict[str, Any]
) -> Callable[[BaseException | None], None] | None:
    """Puts a new span into an event that has no trace. Returns the function that ends it."""
    if not _is_installed or "traceparent" in event:
        return None
    attributes = _attributes(destination, "send", str(event["id"]))
    span = _tracer.start_span(f"send {destination}", None, trace.SpanKind.PRODUCER, attributes)
    _propagator.inject(event, trace.set_span_in_context(span))

    def end(error: BaseException | None) -> None:
        if error:
            span.set_status(trace.Status(trace.StatusCode.ERROR, str(error)))
        span.end()

    return end


def _trace_of(message: Message) -> Any:
    headers = {"traceparent": message.traceparent, "tracestate": message.tracestate}
    carrier = {name: str(value) for name, value in headers.items() if value}
    return _propagator.extract(carrier, context.Context())


class Processing:
    """The span of a handler's call, which may begin on a thread and go on in a task."""

    def __init__(self, queue: str, messages: Sequence[Message], *, is_batch: bool) -> None:
        self._queue = queue
        self._messages = messages
        self._is_batch = is_batch
        self._span: Any = None

    def current(self) -> AbstractContextManager[object]:
        """Makes it the current span, and records an exception. The first call starts it."""
        if not _is_installed:
            return nullcontext()
        if self._span is None:
            self._span = self._start_batch() if self._is_batch else self._start_single()
        return self._recording()

    def _start_single(self) -> Any:
        message = self._messages[0]
        attributes = _attributes(self._queue, "process", message.id)
        name = f"process {self._queue}"
        return _tracer.start_span(name, _trace_of(message), trace.SpanKind.CONSUMER, attributes)

    def _start_batch(self) -> Any:
        """A span has only one parent, so that of a batch links to the traces of its messages."""
        links = [
            trace.Link(trace.get_current_span(_trace_of(message)).get_span_context())
            for message in self._messages
            if message.traceparent
        ]
        attributes: dict[str, str | int] = {**_attributes(self._queue, "process", "")}
        del attributes["messaging.message.id"]
        attributes["messaging.batch.message_count"] = len(self._messages)

        name = f"process {self._queue}"
        kind = trace.SpanKind.CONSUMER
        return _tracer.start_span(name, context.Context(), kind, attributes, links)

    @contextmanager
    def _recording(self) -> Iterator[None]:
        with trace.use_span(self._span, record_exception=False, set_status_on_exception=False):
            try:
                yield
            except Retry:
                raise
            except Exception as error:
                self._span.record_exception(error)
                text = f"{type(error).__name__}: {error}"
                self._span.set_status(trace.Status(trace.StatusCode.ERROR, text))
                raise

    def end(self) -> None:
        if self._span is not None:
            self._span.end()
