"""Producer and consumer spans, if OpenTelemetry is installed."""

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from typing import Any

from ._events import Message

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


def start_send(destination: str, event: dict[str, Any]) -> Callable[[BaseException | None], None]:
    """Puts a new span into an event that has no trace. Returns the function that ends it."""
    if not _is_installed or "traceparent" in event:
        return lambda _: None
    attributes = _attributes(destination, "send", event["id"])
    span = _tracer.start_span(f"send {destination}", None, trace.SpanKind.PRODUCER, attributes)
    _propagator.inject(event, trace.set_span_in_context(span))

    def end(error: BaseException | None) -> None:
        if error:
            span.set_status(trace.Status(trace.StatusCode.ERROR, str(error)))
        span.end()

    return end


def processing(queue: str, message: Message) -> AbstractContextManager[object]:
    """Makes a child of the event's span the current span."""
    if not _is_installed:
        return nullcontext()
    headers = {"traceparent": message.traceparent, "tracestate": message.tracestate}
    parent = _propagator.extract({k: str(v) for k, v in headers.items() if v}, context.Context())
    attributes = _attributes(queue, "process", message.id)
    span: AbstractContextManager[object] = _tracer.start_as_current_span(
        f"process {queue}", parent, trace.SpanKind.CONSUMER, attributes
    )
    return span
