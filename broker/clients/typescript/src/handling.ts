// One call of a handler, and the work that it begins, for which its verdict waits.

import { AsyncLocalStorage, AsyncResource } from 'node:async_hooks'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { Bell, nextTurn } from './time.js'

/** Knows whether the application has asked for its result. `await` calls a subclass's `then`. */
class WatchedPromise<T> extends Promise<T> {
  #isObserved = false

  static override get [Symbol.species](): PromiseConstructor {
    return Promise
  }

  get isObserved(): boolean {
    return this.#isObserved
  }

  override then<Value = T, Recovery = never>(
    onFulfilled?: ((value: T) => Value | PromiseLike<Value>) | null,
    onRejected?: ((reason: unknown) => Recovery | PromiseLike<Recovery>) | null,
  ): Promise<Value | Recovery> {
    this.#isObserved = true
    return super.then(onFulfilled, onRejected)
  }

  /** Takes the result without observing it. A rejection then does not end the process. */
  watch(onFulfilled: () => void, onRejected: (reason: unknown) => void): void {
    void super.then(onFulfilled, onRejected)
  }
}

interface Failure {
  promise: WatchedPromise<unknown>
  error: unknown
  failsHandler: boolean
}

const context = new AsyncLocalStorage<Handling>()

/** Errors that have reached no `catch`, as from `items.forEach(async …)`. */
const unhandled = new WeakSet<object>()

function noteUnhandled(error: unknown): void {
  if (error instanceof Error) unhandled.add(error)
  if (process.listenerCount('unhandledRejection') > 1) return

  // The application has removed its listener, and this one must not keep the process alive.
  process.off('unhandledRejection', noteUnhandled)
  throw error
}

/** Without a listener of the application, such an error ends the process before any ack. */
function watchUnhandled(): void {
  const listeners = process.listeners('unhandledRejection')
  if (listeners.length && !listeners.includes(noteUnhandled)) {
    process.on('unhandledRejection', noteUnhandled)
  }
}

/** @internal Everything that a handler starts inherits this through its asynchronous context. */
export class Handling {
  /** The session and caller that wait for the handler, until it has returned. */
  waiters: readonly object[]
  /** The child processes and worker threads that the handler has started. */
  readonly children: object[] = []
  /** Timers with a lower number are older than this call. */
  readonly firstAsyncId = new AsyncResource('millrace.handler').asyncId()
  readonly #onIgnored: (error: unknown) => void
  readonly #finished = new Bell()
  #failures: Failure[] = []
  #pending = 0
  /** The unfinished calls, other than those that settle messages. */
  readonly #sends = new Set<Promise<unknown>>()
  #isOpen = true

  /** `onIgnored` gets the failures that neither the application nor the verdict has taken. */
  constructor(waiters: readonly object[], onIgnored: (error: unknown) => void) {
    this.waiters = waiters
    this.#onIgnored = onIgnored
  }

  get isOpen(): boolean {
    return this.#isOpen
  }

  /** Calls the handler, and waits for its work. Throws the first failure that it has ignored. */
  async run(handler: () => Promise<void>, signal: AbortSignal): Promise<void> {
    try {
      await context.run(this, handler)
      this.waiters = []
      if (this.#pending) await this.#waitForWork(signal)

      const ignored = this.#ignoredFailure()
      if (!ignored) return
      this.#failures = this.#failures.filter((failure) => failure.error !== ignored.error)
      throw ignored.error
    } finally {
      this.#close()
    }
  }

  /** Makes the verdict wait for the work. Returns the promise to give to the application. */
  adopt<T>(work: Promise<T>, failsHandler?: (error: unknown) => boolean): Promise<T> {
    const promise = new WatchedPromise<T>((resolve, reject) => void work.then(resolve, reject))
    const finish = () => {
      this.#sends.delete(work)
      if (--this.#pending === 0) this.#finished.ring()
    }

    this.#pending++
    if (!failsHandler) this.#sends.add(work)
    promise.watch(finish, (error) => {
      watchUnhandled()
      const failure = { promise, error, failsHandler: failsHandler?.(error) ?? true }
      if (this.#isOpen) this.#failures.push(failure)
      else if (!promise.isObserved) this.#onIgnored(error)
      finish()
    })
    return promise
  }

  /** Waits for the sends so far, and rejects unless the handler's message may be acked. */
  earlierSends(): Promise<void> | undefined {
    if (!this.#sends.size && !this.#ignoredFailure()) return undefined

    return Promise.allSettled(this.#sends).then(async (results) => {
      await nextTurn()
      const ignored = this.#ignoredFailure()
      if (ignored) throw ignored.error

      // A handler that has ended meanwhile no longer knows which failures it has seen.
      const rejected = results.find((result) => result.status === 'rejected')
      if (rejected && !this.#isOpen) throw rejected.reason
    })
  }

  #ignoredFailure(): Failure | undefined {
    return this.#failures.find(({ failsHandler, promise, error }) => {
      const isUncaught = error instanceof Error && unhandled.has(error)
      return failsHandler && (!promise.isObserved || isUncaught)
    })
  }

  async #waitForWork(signal: AbortSignal): Promise<void> {
    const wake = () => this.#finished.ring()
    signal.addEventListener('abort', wake)

    while (this.#pending && !signal.aborted) {
      await this.#finished.wait()
      // A callback of the last result may begin more.
      await nextTurn()
    }
    signal.removeEventListener('abort', wake)
  }

  /** Drops its references, since a timer or socket of the handler may keep the context alive. */
  #close(): void {
    this.#isOpen = false
    this.waiters = []
    this.children.length = 0

    for (const { promise, error } of this.#failures.splice(0)) {
      if (!promise.isObserved) this.#onIgnored(error)
    }
  }
}

/** @internal Whether the current code runs in a handler for which this session or caller waits. */
export function isAwaitedBy(waiter: object): boolean {
  return context.getStore()?.waiters.includes(waiter) ?? false
}

/** @internal Hands a call with an effect to the handler that makes it, if there is one. */
export function owned<T>(call: Promise<T>, failsHandler?: (error: unknown) => boolean): Promise<T> {
  const handling = context.getStore()
  return handling?.isOpen ? handling.adopt(call, failsHandler) : call
}

/** @internal What an ack must wait for, if a handler with unfinished or failed sends makes it. */
export function earlierSends(): Promise<void> | undefined {
  const handling = context.getStore()
  return handling?.isOpen ? handling.earlierSends() : undefined
}

/** @internal Notes the processes and threads that handlers start, until the result is called. */
export function watchChildren(): () => void {
  const channels = ['child_process', 'worker_threads']
  const note = (announcement: unknown) => {
    const { process, worker } = announcement as { process?: object; worker: object }
    const handling = context.getStore()
    if (handling?.isOpen) handling.children.push(process ?? worker)
  }

  for (const channel of channels) subscribe(channel, note)
  return () => channels.forEach((channel) => unsubscribe(channel, note))
}
