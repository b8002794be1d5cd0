// Waiting and retrying. All times are seconds on the monotonic clock.

import { setTimeout as delay } from 'node:timers/promises'
import { assertOurs, outcomeUnknown, type MillraceError } from './errors.js'

export const now = () => performance.now() / 1000

/** Node.js fires a timer at once if it is longer than this allows. */
export const milliseconds = (seconds: number) =>
  Math.min(Math.max(Math.ceil(seconds * 1000), 0), 2 ** 31 - 1)

/** Ends early, and without an error, if `signal` is aborted. */
export const sleep = (seconds: number, signal?: AbortSignal) =>
  delay(milliseconds(seconds), undefined, { signal }).catch(() => {})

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
        clearTimeout(timer)
        this.#waiters.delete(wake)
        resolve()
      }
      const timer = setTimeout(wake, milliseconds(deadline - now()))
      this.#waiters.add(wake)
    })
  }
}

/** The attempts of one request. None starts after the deadline. */
export class Retries {
  /** Whether an attempt may have had an effect. */
  inDoubt = false
  #failures = 0

  constructor(
    private readonly deadline: number,
    private readonly options: { signal?: AbortSignal; harmless?: boolean } = {},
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
    const pause = Math.max(backoff(++this.#failures), askedPause(error))
    if (error.transient && now() + pause < this.deadline) {
      await sleep(pause, this.options.signal)
      this.options.signal?.throwIfAborted()
      // A suspended process may wake up after the broker has forgotten the request.
      if (now() < this.deadline) return
    }
    throw this.inDoubt ? outcomeUnknown(error) : error
  }
}
