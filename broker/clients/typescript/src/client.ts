// The client, and its topics and queues.

import { LeaseLostError, MillraceError, outcomeUnknown, TooLargeError } from './errors.js'
import { withBase64Hint } from './errors.js'
import { bytesOf, encodeEvent, newEvent } from './events.js'
import type { Accepted, EventOptions, Message } from './events.js'
import { checkHandler, type BatchHandler, type Handler } from './handler.js'
import { earlierSends, owned } from './handling.js'
import type { RawJson } from './json.js'
import { batchSettings, clientSettings, workSettings } from './options.js'
import type { BatchOptions, ClientOptions, WorkOptions } from './options.js'
import type { Report } from './producer.js'
import { receive, type ReceiveOptions } from './receive.js'
import { isRead, request, type RequestOptions } from './request.js'
import { Routes, type Verdict } from './routes.js'
import { Session, type FlushOptions } from './session.js'
import { checkOptions, isOptions } from './spelling.js'
import { now } from './time.js'
import { traced } from './tracing.js'
import { Worker } from './worker.js'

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

  /**
   * Calls any route, and resolves to the response's JSON, or else its bytes. It refuses what it
   * cannot send unchanged as one request with one JSON response, such as a stream.
   */
  request<T = unknown>(method: string, path: string, options: RequestOptions = {}): Promise<T> {
    const response = request<T>(this.#session, method, path, options)
    return isRead(method) ? response : owned(response)
  }

  /** Resolves when no event waits for room in the buffer. Await it between unawaited publishes. */
  ready(): Promise<void> {
    return this.#session.producer.ready()
  }

  /** Resolves when the events and changes submitted so far have their results, good or bad. */
  flush(): Promise<void>
  /** Also ends when the time runs out, and reports. Pending events are still sent. */
  flush(options: FlushOptions): Promise<Report>
  flush(options?: FlushOptions): Promise<Report | void> {
    return isOptions(options) ? this.#session.report('flush', options) : this.#session.flush()
  }

  /** Stops the workers, flushes, and closes the connections. */
  close(): Promise<void>
  /**
   * Also reports. When the time runs out, handlers are cancelled, and pending events fail with
   * `ClosedError`, or with `OutcomeUnknownError` if they were sent.
   */
  close(options: FlushOptions): Promise<Report>
  close(options?: FlushOptions): Promise<Report | void> {
    return isOptions(options) ? this.#session.report('close', options) : this.#session.close()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }
}

const receiptOf = (message: Message | string) =>
  typeof message === 'string' ? message : message.receipt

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
  const encode = () => encodeEvent(event, data, session.transport.settings.encoder)
  const add = () => session.producer.add(path, encode(), key).catch(explain)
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
    return owned(produce(this.#session, 'topics', this.name, data, options))
  }
}

/**
 * The methods that settle messages reject with `LeaseLostError` if leases have ended. For the
 * message of a running handler, they replace the verdict of its worker.
 */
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
    return owned(produce(this.#session, 'queues', this.name, data, options))
  }

  /** A worker, which starts when you call its `run`. */
  work(handler: Handler<T>, options: WorkOptions = {}): Worker<T> {
    const settings = workSettings(options, this.#log)
    checkHandler(handler)

    const handleFirst: BatchHandler<T> = (messages, signal) => handler(messages[0], signal)
    return new Worker(this.#session, this.name, this.#routes.path, handleFirst, settings)
  }

  /** Like `work`, with up to `max` messages in a call. A failed batch is narrowed down. */
  workBatch(handler: BatchHandler<T>, options: BatchOptions = {}): Worker<T> {
    const settings = batchSettings(options, this.#log)
    checkHandler(handler)

    return new Worker(this.#session, this.name, this.#routes.path, handler, settings)
  }

  /** Leases messages. Nothing extends these leases. */
  receive(options: ReceiveOptions = {}): Promise<Message<T>[]> {
    return receive(this.#session, this.#routes, options)
  }

  /** Deletes the messages. */
  ack(messages: Receipts): Promise<void> {
    return this.#settle(messages, () => ({ verb: 'ack' }))
  }

  /** Returns the messages after the delay, by default the queue's `retry_seconds`. */
  nack(
    messages: Receipts, options: { delaySeconds?: number; reason?: string } = {},
  ): Promise<void> {
    return this.#settle(messages, () => {
      checkOptions('nack', options, ['delaySeconds', 'reason'], this.#log)
      return { verb: 'nack', delay_seconds: options.delaySeconds, reason: options.reason }
    })
  }

  /** Dead-letters the messages, or deletes them if there is no dead-letter queue. */
  reject(messages: Receipts, options: { reason?: string } = {}): Promise<void> {
    return this.#settle(messages, () => {
      checkOptions('reject', options, ['reason'], this.#log)
      return { verb: 'reject', reason: options.reason }
    })
  }

  /** Makes the leases end `leaseSeconds` from now. */
  extend(messages: Receipts, options: { leaseSeconds: number }): Promise<void> {
    return this.#settle(messages, () => {
      checkOptions('extend', options, ['leaseSeconds'], this.#log)
      return { verb: 'extend', visibility_seconds: options.leaseSeconds }
    })
  }

  /** Returns messages that were not tried, so that their receive does not count. */
  release(messages: Receipts): Promise<void> {
    return this.#settle(messages, () => ({ verb: 'release' }))
  }

  get #log() {
    return this.#session.transport.settings.log
  }

  /** `readVerdict` is a function, so that invalid options reject the call and do not throw. */
  #settle(messages: Receipts, readVerdict: () => Verdict): Promise<void> {
    const settled = this.#session.track(() => {
      const verdict = readVerdict()
      const receipts = [messages].flat().map(receiptOf)
      const send = () => {
        const request = this.#sendVerdict(receipts, verdict)
        if (verdict.verb !== 'extend') this.#session.claim(receipts, verdict.verb, request)
        return request
      }

      // A handler's ack becomes the verdict only when its earlier sends have succeeded.
      const sends = verdict.verb === 'ack' ? earlierSends() : undefined
      return sends ? sends.then(send) : send()
    })

    // A call with invalid arguments gives no verdict, so a handler that ignores it must not ack.
    return owned(settled, (error) => !(error instanceof MillraceError))
  }

  async #sendVerdict(receipts: string[], verdict: Verdict): Promise<void> {
    const { transport } = this.#session
    const retries = transport.retries(now() + transport.settings.timeout)
    const lost = await this.#routes.settle(receipts, verdict, retries)
    if (!lost.length) return

    const detail = `${lost.length} of ${receipts.length} receipts have no lease`
    const error = new LeaseLostError(detail, { code: lost[0].code })
    error.receipts = lost.map((failure) => failure.receipt)

    // An attempt without a response may be what ended the leases.
    const isUnknown = retries.inDoubt && verdict.verb !== 'ack' && verdict.verb !== 'extend'
    throw isUnknown ? outcomeUnknown(error) : error
  }
}
