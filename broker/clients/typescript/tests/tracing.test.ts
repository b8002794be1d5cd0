// Spans, with OpenTelemetry's own API and SDK.

import assert from 'node:assert/strict'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { afterEach, test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { context, createTraceState, SpanKind, SpanStatusCode, trace } from '@opentelemetry/api'
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks'
import * as sdk from '@opentelemetry/sdk-trace-base'
import { Client, Reject, Retry } from 'millrace'
import { logger, newQueue } from './setup.js'

afterEach(() => {
  trace.disable()
  context.disable()
})

function record() {
  const exporter = new sdk.InMemorySpanExporter()
  const spanProcessors = [new sdk.SimpleSpanProcessor(exporter)]
  trace.setGlobalTracerProvider(new sdk.BasicTracerProvider({ spanProcessors }))
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable())
  return exporter
}

test('a handler runs in a child of the span of its event', async () => {
  const exporter = record()
  const queue = await newQueue()
  const root = trace.getTracer('test').startSpan('root').spanContext()
  const parent = { ...root, traceState: createTraceState('a=1,b=2') }
  await context.with(trace.setSpanContext(context.active(), parent), () => queue.send())
  let active: string | undefined
  const worker = queue.work(async () => {
    await setTimeout(1)
    active = trace.getActiveSpan()?.spanContext().spanId
    worker.stop()
  })
  await worker.run()
  const [sent, handled] = exporter.getFinishedSpans()
  assert.equal(sent.parentSpanContext?.spanId, root.spanId)
  assert.equal(handled.parentSpanContext?.spanId, sent.spanContext().spanId)
  assert.equal(handled.spanContext().spanId, active)
  assert.equal(handled.spanContext().traceState?.set('b', '3').serialize(), 'b=3,a=1')
  assert.deepEqual([sent.kind, handled.kind], [SpanKind.PRODUCER, SpanKind.CONSUMER])
})

test('only an error marks a span as failed, and requests start no traces', async () => {
  const queue = await newQueue({ retry_seconds: [600] })
  const exporter = record()
  const thrown = [new Retry(), new Reject(), new Error()]
  // Like an instrumentation of `node:http`, this starts a span for each new connection's request.
  const instrument = () => trace.getTracer('test').startSpan('POST').end()
  subscribe('net.client.socket', instrument)
  const own = new Client({ logger }).queue<number>(queue.name)
  for (const at of thrown.keys()) await own.send(at)
  await own.work(({ data }) => Promise.reject(thrown[data])).run({ untilEmpty: true })
  unsubscribe('net.client.socket', instrument)
  const spans = exporter.getFinishedSpans()
  const { UNSET, ERROR } = SpanStatusCode
  assert.deepEqual(spans.slice(3).map((it) => it.status.code), [UNSET, UNSET, ERROR])
})

test('the span of a batch links to the spans of its events', async () => {
  const queue = await newQueue()
  const exporter = record()
  await Promise.all([queue.send(), queue.send()])
  await queue.workBatch(() => {}, { max: 2 }).run({ untilEmpty: true })

  const [first, second, batch] = exporter.getFinishedSpans()
  const linked = batch.links.map((link) => link.context.spanId)
  assert.deepEqual(linked, [first, second].map((span) => span.spanContext().spanId))
})
