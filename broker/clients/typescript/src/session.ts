// What the topics, queues and workers of a client share, and how it ends.

import { ClosedError } from './errors.js'
import { isAwaitedBy } from './handling.js'
import { check, type Settings } from './options.js'
import { Producer, type Report } from './producer.js'
import type { Verdict } from './routes.js'
import { checkOptions } from './spelling.js'
import { endsWithin, nextTurn } from './time.js'
import { Transport } from './transport.js'

export interface FlushOptions {
  /** How long to wait. By default there is no limit. */
  timeoutSeconds?: number
}

/** @internal What a session needs of a running worker. */
export interface Supervised {
  stop(): void
  /** Shortens the grace of a stop. */
  hurry(graceSeconds: number): void
  /** Ends the worker without waiting for its handlers or settling its messages. */
  abandon(): void
  /** Tells the worker that the application settles these receipts with this request. */
  claim(receipts: readonly string[], verb: Verdict['verb'], request: Promise<unknown>): void
}

// A close that takes longer says what it waits for.
const QUIET_CLOSE_SECONDS = 1

/** @internal */
export class Session {
  readonly transport: Transport
  readonly producer: Producer
  readonly #unfinished = new Set<Promise<unknown>>()
  readonly #workers = new Map<Supervised, Promise<void>>()
  #closing?: Promise<void>

  constructor(settings: Settings) {
    this.transport = new Transport(settings)
    this.producer = new Producer(this.transport)
  }

  /** Runs a change that a flush waits for. */
  async track<T>(change: () => Promise<T>): Promise<T> {
    if (this.transport.isClosed) throw new ClosedError('the client is closed')
    const result = change()
    this.#unfinished.add(result)
    return result.finally(() => this.#unfinished.delete(result))
  }

  /** Runs a worker that a close stops. */
  async supervise(worker: Supervised, work: () => Promise<void>): Promise<void> {
    if (this.#closing) throw new ClosedError('the client is closed')
    const ended = work()
    this.#workers.set(worker, ended)
    return ended.finally(() => this.#workers.delete(worker))
  }

  /** Makes the application's verdict that of every running handler's message among the receipts. */
  claim(receipts: readonly string[], verb: Verdict['verb'], request: Promise<unknown>): void {
    for (const worker of this.#workers.keys()) worker.claim(receipts, verb, request)
  }

  async flush(): Promise<void> {
    await Promise.allSettled(this.#unfinished)
    // The application sees the results first, since it may exit after a flush.
    await nextTurn()
  }

  close(): Promise<void> {
    if (isAwaitedBy(this)) {
      return Promise.reject(new Error('a handler cannot close its client; stop the worker'))
    }
    return (this.#closing ??= this.#close())
  }

  /** Flushes or closes within a time limit. */
  async report(call: 'flush' | 'close', options: FlushOptions): Promise<Report> {
    checkOptions(call, options, ['timeoutSeconds'], this.transport.settings.log)
    const { timeoutSeconds = Infinity } = options
    check(timeoutSeconds >= 0, 'timeoutSeconds cannot be negative')
    const ended = this[call]()
    if (call === 'close' && this.#closing) {
      // The other half is for releasing the messages, and for the buffered events.
      for (const worker of this.#workers.keys()) worker.hurry(timeoutSeconds / 2)
    }
    const isInTime = await endsWithin(timeoutSeconds, ended)
    const pending = isInTime ? 0 : this.producer.pending
    const report = { ...this.producer.takeFailures(), pending }
    if (call === 'close' && !isInTime) {
      for (const worker of this.#workers.keys()) worker.abandon()
      this.producer.abandon()
      this.transport.close()
      await ended
    }
    return report
  }

  async #close(): Promise<void> {
    const { log } = this.transport.settings
    for (const worker of this.#workers.keys()) worker.stop()
    await Promise.allSettled(this.#workers.values())
    // Handlers and callbacks may publish until here.
    while (this.#unfinished.size) {
      const flushed = this.flush()
      if (!(await endsWithin(QUIET_CLOSE_SECONDS, flushed)) && this.producer.pending) {
        log.warn('closing', `waiting for ${this.producer.pending} buffered events`)
      }
      await flushed
    }
    this.transport.close()
    log.flush()
  }
}
