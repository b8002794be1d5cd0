// The client, and its topics and queues.

import { randomUUID } from 'node:crypto'
import { unescape } from 'node:querystring'
import { LeaseLostError, outcomeUnknown, TooLargeError, withBase64Hint } from './errors.js'
import type { MillraceError } from './errors.js'
import { bytesOf, encodeEvent, newEvent, readMessages } from './events.js'
import type { Accepted, EventOptions, Message, Received } from './events.js'
import type { Handler } from './handler.js'
import { stringify, type RawJson } from './json.js'
import { clientSettings, type ClientOptions, type WorkOptions } from './options.js'
import { Routes, type Verdict } from './routes.js'
import { Session } from './session.js'
import { now, Retries } from './time.js'
import { traced } from './tracing.js'
import { Worker } from './worker.js'

export interface RequestOptions {
  /** A JSON value, `RawJson` or bytes. */
  body?: unknown
  query?: Readonly<Record<string, string | number | boolean | undefined>>
  headers?: Readonly<Record<string, string>>
  /** Whether an attempt with an unknown outcome is repeated. By default not for POST and PATCH. */
  idempotent?: boolean
  /** Extends the timeouts by the time that the broker may take on purpose, as in a long poll. */
  waitSeconds?: number
  /** An aborted request may still take effect. */
  signal?: AbortSignal
}

export interface ReceiveOptions {
  /** By default 1. */
  max?: number
  /** How long to wait for the first message. By default 0. */
  waitSeconds?: number
  /** By default the queue's `visibility_seconds`. */
  leaseSeconds?: number
  signal?: AbortSignal
}

/** One or more messages, or their receipts. */
export type Receipts = Message | string | readonly (Message | string)[]

/** A connection to a broker. It keeps the process alive only while it has work. */
export class Client {
  readonly #session: Session

  constructor(options: ClientOptions = {}) {
    this.#session = new Session(clientSettings(options))
  }

  /** Sends no request. `T` is the type of the events' data. */
  topic<T = unknown>(name: string): Topic<T> {
    return new Topic(this.#session, name)
  }

  /** Sends no request. `T` is the type of the events' data. */
  queue<T = unknown>(name: string): Queue<T> {
    return new Queue(this.#session, name)
  }

  /** Calls any route except a stream, and resolves to the response's JSON, or else its bytes. */
  async request<T = unknown>(method: string, path: string, options: RequestOptions = {}) {
    const { waitSeconds: wait = 0 } = options
    if (!(wait >= 0)) throw new RangeError('waitSeconds cannot be negative')
    for (const [name, value] of Object.entries(options.query ?? {})) {
      if (value === undefined) continue
      path += (path.includes('?') ? '&' : '?') + [name, value].map(encodeURIComponent).join('=')
    }
    method = method.toUpperCase()
    const isRead = ['GET', 'HEAD', 'OPTIONS'].includes(method)
    const { body: value, signal, idempotent = isRead || /^(PUT|DELETE)$/.test(method) } = options
    // Bytes are copied, so that every attempt sends the same ones.
    const body = value === undefined ? undefined : Buffer.from(bytesOf(value) ?? stringify(value))
    const headers: Record<string, string> = {}
    if (method === 'POST') headers['idempotency-key'] = randomUUID()
    for (const [name, it] of Object.entries(options.headers ?? {})) headers[name.toLowerCase()] = it
    checkRequest(method, path, headers)
    const { transport } = this.#session
    const deadline = now() + transport.settings.timeout + wait
    const retries = new Retries(deadline, { signal, harmless: isRead })
    const attempt = async () => {
      try {
        const response = await transport.attempt({ method, path, body, headers, wait, signal })
        if (response.error) throw response.error
        return response.body as T
      } catch (error) {
        const failure = error as MillraceError | undefined
        throw failure?.inDoubt && !idempotent ? outcomeUnknown(failure) : error
      }
    }
    return isRead ? retries.run(attempt) : this.#session.track(() => retries.run(attempt))
  }

  /** Resolves when no event waits for room in the buffer. Await it between unawaited publishes. */
  ready(): Promise<void> {
    return this.#session.producer.ready()
  }

  /** Resolves when the events and changes submitted so far have their results, good or bad. */
  flush(): Promise<void> {
    return this.#session.flush()
  }

  /** Stops the workers, flushes, and closes the connections. */
  close(): Promise<void> {
    return this.#session.close()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }
}

const OWN_HEADERS =
  /^(accept-encoding|connection|content-length|expect|host|transfer-encoding|upgrade)$/

/** Refuses what would reach another route, never end, or have an effect as a read. */
function checkRequest(method: string, path: string, headers: Record<string, string>): void {
  if (!/^(GET|HEAD|OPTIONS|POST|PUT|PATCH|DELETE)$/.test(method)) {
    throw new RangeError('the method must be GET, HEAD, OPTIONS, POST, PUT, PATCH or DELETE')
  }
  if (path.length > 65_000) throw new RangeError('the path and query may have at most 65000 bytes')
  if (Object.keys(headers).some((it) => OWN_HEADERS.test(it))) {
    throw new RangeError('the library sets the headers for framing and encoding itself')
  }
  const { accept = '' } = headers
  const route = unescape(path.split('?')[0])
  if (!/^\/(?!\/)[!-~]*$/.test(path) || /[#\\]/.test(path)) {
    throw new RangeError('the path must start with one / and be percent-encoded, as in /v1/queues')
  }
  if (/\/\.\.?(\/|$)/.test(route)) throw new RangeError('a path cannot have the segment . or ..')
  if (/^\/v1\/queues\/[^/]+\/stream$/.test(route) || /text\/event-stream/i.test(accept)) {
    throw new RangeError('a stream has no end; use receive or a worker, or poll the route')
  }
  if (method !== 'POST' && !route.startsWith('/v1/') && /[?&]Action=/.test(unescape(path))) {
    throw new RangeError('an Action of the AWS or CMQ API may have an effect; use POST')
  }
}

function pathOf(kind: string, name: string): string {
  // A URL resolves these, which would make a request one for another route.
  if (name === '.' || name === '..') throw new RangeError('a name cannot be . or ..')
  return `/v1/${kind}/${encodeURIComponent(name).replaceAll('%3A', ':')}`
}

async function produce(
  session: Session, kind: string, name: string, data: unknown, options: EventOptions,
): Promise<Accepted> {
  const event = newEvent(options)
  const path = `${pathOf(kind, name)}/messages`
  const key = event.partitionkey?.toString()
  const isBytes = Boolean(bytesOf(data))
  const explain = (error: unknown) => {
    throw isBytes && error instanceof TooLargeError ? withBase64Hint(error) : error
  }
  const add = () => session.producer.add(path, encodeEvent(event, data), key).catch(explain)
  return session.track(() => traced('send', name, event, add))
}

export class Topic<T = unknown> {
  readonly name: string
  readonly #session: Session

  /** @internal */
  constructor(session: Session, name: string) {
    this.name = name
    this.#session = session
  }

  /** Publishes a JSON value, `RawJson`, text or bytes. Concurrent calls share a request. */
  publish(data?: T | RawJson, options: EventOptions = {}): Promise<Accepted> {
    return produce(this.#session, 'topics', this.name, data, options)
  }
}

/** The methods that settle messages reject with `LeaseLostError` if leases have ended. */
export class Queue<T = unknown> {
  readonly name: string
  readonly #session: Session
  readonly #routes: Routes

  /** @internal */
  constructor(session: Session, name: string) {
    this.name = name
    this.#session = session
    this.#routes = new Routes(session.transport, pathOf('queues', name))
  }

  /** Like `Topic.publish`. */
  send(data?: T | RawJson, options: EventOptions = {}): Promise<Accepted> {
    return produce(this.#session, 'queues', this.name, data, options)
  }

  /** A worker, which starts when you call its `run`. */
  work(handler: Handler<T>, options: WorkOptions = {}): Worker<T> {
    return new Worker(this.#session, this.name, this.#routes.path, handler, options)
  }

  /** Leases messages. Nothing extends these leases. */
  async receive(options: ReceiveOptions = {}): Promise<Message<T>[]> {
    const { max = 1, waitSeconds: wait = 0, leaseSeconds, signal } = options
    const attempt = wait ? randomUUID() : undefined
    const fields = { max, wait_seconds: wait, visibility_seconds: leaseSeconds, attempt }
    const deadline = now() + this.#session.transport.settings.timeout + wait
    return new Retries(deadline, { signal, harmless: true }).run(async () => {
      const response = await this.#routes.post('receive', fields, { wait, signal })
      return readMessages<T>(response.list<Received>('messages'), response.text)
    })
  }

  /** Deletes the messages. */
  ack(messages: Receipts): Promise<void> {
    return this.#settle(messages, { verb: 'ack' })
  }

  /** Returns the messages after the delay, by default the queue's `retry_seconds`. */
  nack(messages: Receipts, options: { delaySeconds?: number; reason?: string } = {}) {
    const { delaySeconds, reason } = options
    return this.#settle(messages, { verb: 'nack', delay_seconds: delaySeconds, reason })
  }

  /** Dead-letters the messages, or deletes them if there is no dead-letter queue. */
  reject(messages: Receipts, options: { reason?: string } = {}): Promise<void> {
    return this.#settle(messages, { verb: 'reject', reason: options.reason })
  }

  /** Makes the leases end `leaseSeconds` from now. */
  extend(messages: Receipts, options: { leaseSeconds: number }): Promise<void> {
    return this.#settle(messages, { verb: 'extend', visibility_seconds: options.leaseSeconds })
  }

  /** Returns messages that were not tried, so that their receive does not count. */
  release(messages: Receipts): Promise<void> {
    return this.#settle(messages, { verb: 'release' })
  }

  #settle(messages: Receipts, verdict: Verdict): Promise<void> {
    return this.#session.track(async () => {
      const receipts = [messages].flat().map((it) => (typeof it === 'string' ? it : it.receipt))
      const retries = new Retries(now() + this.#session.transport.settings.timeout)
      const lost = await this.#routes.settle(receipts, verdict, retries)
      if (!lost.length) return
      const detail = `${lost.length} of ${receipts.length} receipts have no lease`
      const error = new LeaseLostError(detail, { code: lost[0].code })
      error.receipts = lost.map((it) => it.receipt)
      // An attempt without a response may be what ended the leases.
      const isUnknown = retries.inDoubt && verdict.verb !== 'ack' && verdict.verb !== 'extend'
      throw isUnknown ? outcomeUnknown(error) : error
    })
  }
}
