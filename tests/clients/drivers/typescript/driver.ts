// Drives the TypeScript library for the conformance suite. ../../README.md has the protocol.

import { readFile } from 'node:fs/promises'
import { createInterface } from 'node:readline'
import { Client, MillraceError, RawJson, Reject, Retry } from 'millrace'
import type { EventOptions, Message, Worker } from 'millrace'

type Event = EventOptions &
  Partial<Record<'json' | 'text' | 'base64' | 'content_type', string>> & { delay?: number }

/** The fields of all commands. Each has only those of its `op`. */
type Command = Record<'op' | 'queue' | 'method' | 'path' | 'outcome', string> &
  Record<'ref' | 'call' | 'lease', number> &
  Partial<Record<'topic' | 'token' | 'token_file' | 'ca' | 'cert' | 'key' | 'reason', string>> &
  { header?: string } &
  Partial<Record<'timeout' | 'request_timeout' | 'buffer_bytes' | 'max' | 'wait', number>> &
  Partial<Record<'concurrency' | 'handler_timeout' | 'grace' | 'delay' | 'limit', number>> &
  Partial<Record<'ordered' | 'idempotent' | 'follow_leader', boolean>> &
  Partial<Record<'until_empty' | 'on_error', boolean>> & {
    urls: string[]
    receipts: string[]
    event: Event
    body?: unknown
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

async function handle(message: Message, signal: AbortSignal) {
  const call = calls.size + 1
  emit({ call, message: show(message) })
  signal.addEventListener('abort', () => emit({ cancelled: call }))
  const { outcome, reason, delay } = await new Promise<Command>((it) => calls.set(call, it))
  if (outcome === 'fail') throw new Error(reason)
  if (outcome === 'retry') throw new Retry({ delaySeconds: delay, reason })
  if (outcome === 'reject') throw new Reject(reason)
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
  work(it) {
    worker = client.queue(it.queue).work(handle, {
      concurrency: it.concurrency,
      ordered: it.ordered,
      leaseSeconds: it.lease,
      handlerTimeoutSeconds: it.handler_timeout,
      graceSeconds: it.grace,
      onError: it.on_error ? (error, { id }) => emit({ failure: String(error), id }) : undefined,
    })
    return worker.run({ untilEmpty: it.until_empty })
  },
  status: () => ({ running: worker.running, connected: worker.connected }),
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
