// Producer and consumer spans, if the application has set up OpenTelemetry.
//
// All copies of `@opentelemetry/api` 1.x share their state through global symbols. Reading those
// works in a bundle too, where an optional package cannot be loaded.

import type { CloudEvent } from './events.js'

interface SpanContext {
  traceId: string
  spanId: string
  traceFlags: number
  traceState?: { serialize(): string }
}

interface Span {
  spanContext(): SpanContext
  recordException(error: Error): void
  setStatus(status: { code: number }): void
  end(): void
}

interface Registry {
  trace?: {
    getTracer(name: string): { startSpan(name: string, options: object, parent: Context): Span }
  }
  context?: { active(): Context; with<T>(context: Context, work: () => T): T }
}

const REGISTRY = Symbol.for('opentelemetry.js.api.1')
const SPAN = Symbol.for('OpenTelemetry Context Key SPAN')
const SUPPRESSED = Symbol.for('OpenTelemetry SDK Context Key SUPPRESS_TRACING')
const KINDS = { send: 3, process: 4 }
const STATUS_ERROR = 2
// CloudEvents prescribes this format, whatever propagator the application uses for its headers.
const TRACEPARENT = /^(?!ff)[\da-f]{2}-(?!0+-)([\da-f]{32})-(?!0+-)([\da-f]{16})-([\da-f]{2})(-|$)/

const registry = () => (globalThis as { [REGISTRY]?: Registry })[REGISTRY]

class Context {
  constructor(private readonly values: Record<symbol, unknown> = {}) {}

  getValue(key: symbol): unknown {
    return this.values[key]
  }

  setValue(key: symbol, value: unknown): Context {
    return new Context({ ...this.values, [key]: value })
  }

  deleteValue(key: symbol): Context {
    return this.setValue(key, undefined)
  }
}

function traceState(entries: string[]) {
  const without = (key: string) => entries.filter((it) => !it.startsWith(`${key}=`))
  return {
    get: (key: string) => entries.find((it) => it.startsWith(`${key}=`))?.slice(key.length + 1),
    set: (key: string, value: string) => traceState([`${key}=${value}`, ...without(key)]),
    unset: (key: string) => traceState(without(key)),
    serialize: () => entries.join(),
  }
}

/** A span that stands for another one, and records nothing. */
function inertSpan(context: SpanContext): Span {
  const self = (): Span => span
  const span = {
    spanContext: () => context, isRecording: () => false,
    setAttribute: self, setAttributes: self, addEvent: self, addLink: self, addLinks: self,
    setStatus: self, updateName: self, recordException: self, end: self,
  }
  return span
}

function contextOf({ traceparent, tracestate }: CloudEvent): Context {
  const [, traceId, spanId, flags] = TRACEPARENT.exec(traceparent ?? '') ?? []
  if (!traceId) return new Context()
  const entries = String(tracestate ?? '').split(',').map((it) => it.trim()).filter(Boolean)
  const remote = { traceId, spanId, traceFlags: parseInt(flags, 16), isRemote: true }
  return new Context({ [SPAN]: inertSpan({ ...remote, traceState: traceState(entries) }) })
}

function inject(event: CloudEvent, { traceId, spanId, traceFlags, traceState }: SpanContext): void {
  const traceparent = `00-${traceId}-${spanId}-${traceFlags.toString(16).padStart(2, '0')}`
  if (!TRACEPARENT.test(traceparent)) return
  event.traceparent = traceparent
  event.tracestate = traceState?.serialize() || undefined
}

/** Runs `work` in a span. Sending puts the span into the event, and processing continues it. */
export async function traced<T>(
  operation: 'send' | 'process',
  destination: string,
  event: CloudEvent,
  work: () => T | Promise<T>,
): Promise<T> {
  const api = registry()
  const isSend = operation === 'send'
  if (!api || (isSend && event.traceparent)) return work()
  const parent = isSend ? (api.context?.active() ?? new Context()) : contextOf(event)
  const attributes = {
    'messaging.system': 'millrace',
    'messaging.destination.name': destination,
    'messaging.operation.type': operation,
    'messaging.message.id': event.id,
  }
  const options = { kind: KINDS[operation], attributes }
  const tracer = api.trace?.getTracer('millrace')
  const span = tracer?.startSpan(`${operation} ${destination}`, options, parent)
  // Without a tracer, the parent's trace is still passed on.
  const current = span ?? (parent.getValue(SPAN) as Span | undefined)
  if (isSend && current) inject(event, current.spanContext())
  return inSpan(api, parent.setValue(SPAN, current), span, work)
}

/** Runs `work` in a span that links to the trace of each message, since it has no one parent. */
export function tracedBatch<T>(
  queue: string, messages: readonly { event: CloudEvent }[], work: () => Promise<T>,
): Promise<T> {
  const api = registry()
  if (!api) return work()

  const links = messages.flatMap(({ event }) => {
    const producer = contextOf(event).getValue(SPAN) as Span | undefined
    return producer ? [{ context: producer.spanContext() }] : []
  })
  const attributes = {
    'messaging.system': 'millrace',
    'messaging.destination.name': queue,
    'messaging.operation.type': 'process',
    'messaging.batch.message_count': messages.length,
  }

  const root = new Context()
  const options = { kind: KINDS.process, attributes, links }
  const span = api.trace?.getTracer('millrace').startSpan(`process ${queue}`, options, root)
  return inSpan(api, root.setValue(SPAN, span), span, work)
}

async function inSpan<T>(
  api: Registry, context: Context, span: Span | undefined, work: () => T | Promise<T>,
): Promise<T> {
  try {
    return await (api.context ? api.context.with(context, work) : work())
  } catch (error) {
    if (error instanceof Error) span?.recordException(error)
    span?.setStatus({ code: STATUS_ERROR })
    throw error
  } finally {
    span?.end()
  }
}

/** Keeps an instrumented `node:http` from starting a trace for each batch, poll and ack. */
export function withoutNewTrace<T>(work: () => T): T {
  const manager = registry()?.context
  if (!manager || manager.active().getValue(SPAN)) return work()
  return manager.with(manager.active().setValue(SUPPRESSED, true), work)
}
