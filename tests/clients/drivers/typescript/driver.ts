// Drives the TypeScript library for the conformance suite. ../../README.md has the protocol.

import { readFile } from 'node:fs/promises'
import { createInterface } from 'node:readline'
import { Client, MillraceError, RawJson, Reject, Retry } from 'millrace'
import type { EventOptions, Message, Worker, WorkOptions } from 'millrace'

type Event = EventOptions &
  Partial<Record<'json' | 'text' | 'base64' | 'content_type', string>> & { delay?: number }

/** The fields of all commands. Each has only those of its `op`. */
type Command = Record<'op' | 'queue' | 'method' | 'path' | 'outcome', string> &
  Record<'ref' | 'call' | 'lease', number> &
  Partial<Record<'topic' | 'token' | 'token_file' | 'ca' | 'cert' | 'key' | 'reason', string>> &
  Partial<Record<'header' | 'names', string>> &
  Partial<Record<'timeout' | 'request_timeout' | 'buffer_bytes' | 'max' | 'wait', number>> &
  Partial<Record<'concurrency' | 'handler_timeout' | 'grace' | 'delay' | 'limit', number>> &
  Partial<Record<'ordered' | 'idempotent' | 'follow_leader' | 'narrow' | 'slow_down', boolean>> &
  Partial<Record<'batch_max' | 'batch_wait', number>> &
  Partial<Record<'until_empty' | 'on_error' | 'wrapped' | 'look', boolean>> & {
    urls: string[]
    receipts: string[]
    event: Event
    body?: unknown
    steps?: Command[]
  }

const calls = new Map<number, (order: Command) => void>()
let client: Client
let worker: Worker

const emit = (line: object) => process.stdout.write(`${JSON.stringify(line)}\n`)

function show(message: Message) {
  const { id, type, source, subject, key, traceparent, tracestate, receipt, sequence } = message
  const { data, contentType = '/json' } = message
  const isText = typeof data === 'string' && !contentType.includes('/json')
  return {
    ...{ id, type, source, subject, key, traceparent, tracestate, receipt, sequence },
    content_type: message.contentType,
    receive_count: message.receiveCount,
    attributes: { ...message.event, data: undefined },
    base64: data instanceof Buffer ? data.toString('base64') : undefined,
    ...(isText ? { text: data } : { json: message.rawData }),
  }
}

function describe(error: Error) {
  if (error instanceof RangeError) return { kind: 'InvalidArgument', text: error.message }
  if (!(error instanceof MillraceError)) throw error
  const kind = error.name.replace(/(?<!Auth|Certificate)Error$/, '')
  const { code, status, pointer, requestId, message } = error
  return { kind, code, status, pointer, request_id: requestId, text: message }
}

/** Announces a call, and does what its `finish` says. */
async function handle(queue: string, given: Message | Message[], signal: AbortSignal) {
  const call = calls.size + 1
  const shown = Array.isArray(given) ? { messages: given.map(show) } : { message: show(given) }
  emit({ call, ...shown })
  signal.addEventListener('abort', () => emit({ cancelled: call }))
  const finish = await new Promise<Command>((resolve) => calls.set(call, resolve))

  for (const step of finish.steps ?? []) {
    const result = step.op === 'publish' ? publish(step) : operations[step.op]({ ...step, queue })
    if (step.look) await (result as Promise<unknown>).catch(() => {})
  }

  const { outcome, reason, delay, wrapped, names } = finish
  if (outcome === 'ack') return
  if (outcome === 'fail') throw new Error(reason)

  const only = [given].flat().find(({ id }) => id === names)
  const verdict =
    outcome === 'retry' ? new Retry({ delaySeconds: delay, reason }) : new Reject(reason, { only })
  if (wrapped) await Promise.any([Promise.reject(verdict)])
  throw verdict
}

function newWorker(command: Command): Worker {
  const queue = client.queue(command.queue)
  const options: WorkOptions = {
    concurrency: command.concurrency,
    ordered: command.ordered,
    leaseSeconds: command.lease,
    handlerTimeoutSeconds: command.handler_timeout,
    graceSeconds: command.grace,
    slowDown: command.slow_down,
    onError: command.on_error ? (error, { id }) => emit({ failure: String(error), id }) : undefined,
  }

  if (command.batch_max === undefined) {
    return queue.work((message, signal) => handle(queue.name, message, signal), options)
  }
  return queue.workBatch(
    (messages, signal) => handle(queue.name, messages, signal),
    { ...options, max: command.batch_max, waitSeconds: command.batch_wait, narrow: command.narrow },
  )
}

function publish({ topic, queue, event }: Command) {
  const { json, text, base64, content_type, delay, ...rest } = event
  const bytes = base64 === undefined ? undefined : Buffer.from(base64, 'base64')
  const data = json === undefined ? (text ?? bytes) : new RawJson(json)
  const options = { ...rest, contentType: content_type, delaySeconds: delay }
  if (topic) return client.topic(topic).publish(data, options)
  return client.queue(queue).send(data, options)
}

async function counts(call: 'flush' | 'close', timeoutSeconds: number) {
  const { failed, pending } = await client[call]({ timeoutSeconds })
  return { failed, pending }
}

const operations: Record<string, (it: Command) => unknown> = {
  connect({ urls, token, token_file: file, ca, cert, key, ...it }) {
    client = new Client({
      ...{ urls, ca, cert, key },
      token: file ? () => readFile(file, 'utf8') : token,
      timeoutSeconds: it.timeout,
      requestTimeoutSeconds: it.request_timeout,
      bufferBytes: it.buffer_bytes,
      followLeader: it.follow_leader,
    })
  },
  ping() {},
  publish,
  flush: ({ limit }) => (limit == null ? client.flush() : counts('flush', limit)),
  close: ({ limit }) => (limit == null ? client.close() : counts('close', limit)),
  work(command) {
    worker = newWorker(command)
    return worker.run({ untilEmpty: command.until_empty })
  },
  status: () => ({ running: worker.running, connected: worker.connected, paused: worker.paused }),
  counts: () => worker.counts,
  pause: () => worker.pause(),
  resume: () => worker.resume(),
  stop: (it) => worker.stop({ graceSeconds: it.grace }),
  finish: (it) => calls.get(it.call)!(it),
  async receive({ queue, max, wait, lease }) {
    const options = { max, waitSeconds: wait, leaseSeconds: lease }
    return (await client.queue(queue).receive(options)).map(show)
  },
  ack: (it) => client.queue(it.queue).ack(it.receipts),
  release: (it) => client.queue(it.queue).release(it.receipts),
  nack: ({ queue, receipts, delay, reason }) =>
    client.queue(queue).nack(receipts, { delaySeconds: delay, reason }),
  reject: (it) => client.queue(it.queue).reject(it.receipts, { reason: it.reason }),
  extend: (it) => client.queue(it.queue).extend(it.receipts, { leaseSeconds: it.lease }),
  request({ method, path, body, idempotent, wait, header }) {
    const headers = header ? { [header.split(': ')[0]]: header.split(': ')[1] } : undefined
    return client.request(method, path, { body, idempotent, headers, waitSeconds: wait })
  },
}

async function obey(command: Command) {
  try {
    emit({ ref: command.ref, ok: (await operations[command.op](command)) ?? null })
  } catch (error) {
    emit({ ref: command.ref, error: describe(error as Error) })
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  const command: Command = JSON.parse(line)
  void obey(command)
  if (command.op === 'publish') await client!.ready()
}
process.exit(0)
