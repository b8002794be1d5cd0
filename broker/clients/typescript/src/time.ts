// Waiting and retrying. All times are seconds on the monotonic clock.

import { performance } from 'node:perf_hooks'
import { clearTimeout, setImmediate, setTimeout } from 'node:timers'
import { assertOurs, outcomeUnknown, type MillraceError } from './errors.js'

// Taken at load time, and not from the globals, so that a test's fake timers leave them alone.
export const timers = { setTimeout, clearTimeout, setImmediate }
const clock = performance.now.bind(performance)

export const now = () => clock() / 1000

/** Lets the event loop turn once. */
export const nextTurn = () => new Promise<void>((resolve) => timers.setImmediate(resolve))

/** Node.js fires a timer at once if it is longer than this allows. */
export const milliseconds = (seconds: number) =>
  Math.min(Math.max(Math.ceil(seconds * 1000), 0), 2 ** 31 - 1)

/** Ends early, and without an error, if one of the signals is aborted. */
export async function sleep(seconds: number, ...signals: (AbortSignal | undefined)[]) {
  if (signals.some((it) => it?.aborted)) return
  await new Promise<void>((resolve) => {
    const wake = () => {
      timers.clearTimeout(timer)
      for (const it of signals) it?.removeEventListener('abort', wake)
      resolve()
    }
    const timer = timers.setTimeout(wake, milliseconds(seconds))
    for (const it of signals) it?.addEventListener('abort', wake)
  })
}

/** Whether the promise is fulfilled within the time. */
export async function endsWithin(seconds: number, promise: Promise<unknown>): Promise<boolean> {
  const ended = new AbortController()
  try {
    const expiry = sleep(seconds, ended.signal)
    return await Promise.race([promise.then(() => true), expiry.then(() => false)])
  } finally {
    ended.abort()
  }
}

/** The pause after so many failures in a row: from 50 ms up to 2 s, with jitter. */
export const backoff = (failures: number) =>
  Math.min(0.025 * 2 ** failures, 2) * (1 - Math.random() / 2)

/** A 503 speaks for one node only, and a full queue may have room at any moment. */
export const askedPause = (error: MillraceError) =>
  error.status === 503 || error.code === 'queue_full' ? 0 : error.retryAfterSeconds

/** Wakes the loops that wait for a change. They check their conditions themselves. */
export class Bell {
  readonly #waiters = new Set<() => void>()

  ring(): void {
    for (const wake of this.#waiters) wake()
  }

  /** Until the next ring or the deadline. Keeps the process alive meanwhile. */
  wait(deadline = Infinity): Promise<void> {
    return new Promise((resolve) => {
      const wake = () => {
        timers.clearTimeout(timer)
        this.#waiters.delete(wake)
        resolve()
      }
      const timer = timers.setTimeout(wake, milliseconds(deadline - now()))
      this.#waiters.add(wake)
    })
  }
}

export interface RetryOptions {
  signal?: AbortSignal
  /** Whether an attempt without a response leaves no doubt. */
  harmless?: boolean
}

/** The attempts of one request. None starts after the deadline. */
export class Retries {
  /** Whether an attempt may have had an effect. */
  inDoubt = false
  /** How many attempts have timed out. */
  timeouts = 0
  #failures = 0

  constructor(
    private readonly deadline: number,
    /** Ends a pause, so that the next attempt finds the client closed. */
    private readonly closed: AbortSignal,
    private readonly options: RetryOptions,
  ) {}

  async run<T>(attempt: () => Promise<T>): Promise<T> {
    for (;;) {
      try {
        return await attempt()
      } catch (error) {
        await this.after(error)
      }
    }
  }

  /** Waits until the next attempt is due, or throws the final error. */
  async after(error: unknown): Promise<void> {
    assertOurs(error)
    this.inDoubt ||= error.inDoubt && !this.options.harmless
    if (error.timedOut) this.timeouts++
    const pause = Math.max(backoff(++this.#failures), askedPause(error))
    if (error.transient && now() + pause < this.deadline) {
      await sleep(pause, this.options.signal, this.closed)
      this.options.signal?.throwIfAborted()
      // A suspended process may wake up after the broker has forgotten the request.
      if (now() < this.deadline) return
    }
    throw this.inDoubt ? outcomeUnknown(error) : error
  }
}
