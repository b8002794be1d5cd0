// Producer and consumer spans, if the application has installed OpenTelemetry.

import { createRequire } from 'node:module'
import type { CloudEvent } from './events.js'

// Not `import()`: a top-level `await` would keep `require` from loading this package.
function load() {
  try {
    const require = createRequire(import.meta.url)
    return require('@opentelemetry/api') as typeof import('@opentelemetry/api')
  } catch {
    return undefined
  }
}

const api = load()
// CloudEvents prescribes this format, whatever propagator the application uses for its headers.
const TRACEPARENT = /^(?!ff)[\da-f]{2}-([\da-f]{32})-([\da-f]{16})-([\da-f]{2})(-|$)/

/** Runs `work` in a span. Sending puts the span into the event, and processing continues it. */
export async function traced<T>(
  operation: 'send' | 'process',
  destination: string,
  event: CloudEvent,
  work: () => T | Promise<T>,
): Promise<T> {
  const isSend = operation === 'send'
  if (!api || (isSend && event.traceparent)) return work()
  let parent = isSend ? api.context.active() : api.ROOT_CONTEXT
  const [, traceId, spanId, flags] = TRACEPARENT.exec(event.traceparent ?? '') ?? []
  if (traceId) {
    const traceState = api.createTraceState(event.tracestate?.toString())
    const remote = { traceId, spanId, traceFlags: parseInt(flags, 16), traceState, isRemote: true }
    parent = api.trace.setSpanContext(parent, remote)
  }
  const attributes = {
    'messaging.system': 'millrace',
    'messaging.destination.name': destination,
    'messaging.operation.type': operation,
    'messaging.message.id': event.id,
  }
  const options = { kind: isSend ? api.SpanKind.PRODUCER : api.SpanKind.CONSUMER, attributes }
  const tracer = api.trace.getTracer('millrace')
  const span = tracer.startSpan(`${operation} ${destination}`, options, parent)
  const own = span.spanContext()
  if (isSend && api.isSpanContextValid(own)) {
    const ownFlags = own.traceFlags.toString(16).padStart(2, '0')
    event.traceparent = `00-${own.traceId}-${own.spanId}-${ownFlags}`
    event.tracestate = own.traceState?.serialize() || undefined
  }
  try {
    return await api.context.with(api.trace.setSpan(parent, span), work)
  } catch (error) {
    if (error instanceof Error) span.recordException(error)
    span.setStatus({ code: api.SpanStatusCode.ERROR })
    throw error
  } finally {
    span.end()
  }
}
