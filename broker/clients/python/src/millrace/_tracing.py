"""Producer and consumer spans, if OpenTelemetry is installed."""

from collections.abc import Callable, Iterator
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


class Processing:
    """The span of a handler's call, which may begin on a thread and go on in a task."""

    def __init__(self, queue: str, message: Message) -> None:
        self._queue, self._message = queue, message
        self._span: Any = None

    def current(self) -> AbstractContextManager[object]:
        """Makes it the current span, and records an exception. The first call starts it."""
        if not _is_installed:
            return nullcontext()
        if self._span is None:
            queue, message = self._queue, self._message
            headers = {"traceparent": message.traceparent, "tracestate": message.tracestate}
            carrier = {name: str(value) for name, value in headers.items() if value}
            parent = _propagator.extract(carrier, context.Context())
            attributes = _attributes(queue, "process", message.id)
            self._span = _tracer.start_span(
                f"process {queue}", parent, trace.SpanKind.CONSUMER, attributes
            )
        return self._recording()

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
