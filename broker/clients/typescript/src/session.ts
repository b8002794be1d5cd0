// What the topics, queues and workers of a client share, and how it ends.

import { AsyncLocalStorage } from 'node:async_hooks'
import { setImmediate } from 'node:timers/promises'
import { ClosedError } from './errors.js'
import type { Settings } from './options.js'
import { Producer } from './producer.js'
import { Transport } from './transport.js'

/** Has the session of a handler until that returns, since what it starts inherits its context. */
const handling = new AsyncLocalStorage<{ session?: Session }>()

export class Session {
  readonly transport: Transport
  readonly producer: Producer
  readonly #unfinished = new Set<Promise<unknown>>()
  readonly #workers = new Map<() => void, Promise<void>>()
  #closing?: Promise<void>
  #isClosed = false

  constructor(settings: Settings) {
    this.transport = new Transport(settings)
    this.producer = new Producer(this.transport)
  }

  /** Runs a change that a flush waits for. */
  async track<T>(change: () => Promise<T>): Promise<T> {
    if (this.#isClosed) throw new ClosedError('the client is closed')
    const result = change()
    this.#unfinished.add(result)
    return result.finally(() => this.#unfinished.delete(result))
  }

  /** Runs a worker that a close stops. */
  async supervise(stop: () => void, work: () => Promise<void>): Promise<void> {
    if (this.#closing) throw new ClosedError('the client is closed')
    const ended = work()
    this.#workers.set(stop, ended)
    return ended.finally(() => this.#workers.delete(stop))
  }

  /** Runs a handler, in which a close would wait for itself. */
  async handle(call: () => unknown): Promise<unknown> {
    const store: { session?: Session } = { session: this }
    try {
      return await handling.run(store, call)
    } finally {
      store.session = undefined
    }
  }

  async flush(): Promise<void> {
    await Promise.allSettled(this.#unfinished)
    // The application sees the results first, since it may exit after a flush.
    await setImmediate()
  }

  close(): Promise<void> {
    if (handling.getStore()?.session === this) {
      return Promise.reject(new Error('a handler cannot close its client; stop the worker'))
    }
    return (this.#closing ??= this.#close())
  }

  async #close(): Promise<void> {
    for (const stop of this.#workers.keys()) stop()
    await Promise.allSettled(this.#workers.values())
    // Handlers and callbacks may publish until here.
    while (this.#unfinished.size) await this.flush()
    this.#isClosed = true
    this.transport.close()
  }
}
