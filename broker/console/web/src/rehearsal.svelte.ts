// Work on the broker that changes nothing, such as a backtest. It starts again with each new input.
import { untrack } from 'svelte'

import type { Problem } from './api/client'

/** How long the input must stay the same, and the pause before a repeat, in milliseconds. */
const [QUIET, PAUSE] = [600, 400]

/** In milliseconds. It outlasts the longest comparison. */
const BUSY_WAIT_MAX = 60_000

const sleep = (time: number) => new Promise((resolve) => setTimeout(resolve, time))

/** Waits before a request is repeated. */
export const rest = () => sleep(PAUSE)

/** Repeats a request while the broker is busy with other comparisons, for a limited time. */
export async function whenFree<T>(request: () => Promise<T>, signal: AbortSignal): Promise<T> {
  const deadline = Date.now() + BUSY_WAIT_MAX
  for (;;) {
    try {
      return await request()
    } catch (problem) {
      if ((problem as Problem).status !== 429 || Date.now() > deadline) throw problem
    }
    await rest()
    signal.throwIfAborted()
  }
}

/** Passes its results to `show`. Once `signal` is aborted, it must cancel what it has started. */
type Work<T> = (show: (value: T) => void, signal: AbortSignal) => Promise<void>

/** The result for the current input. That of an earlier input is never visible. */
export class Rehearsal<T> {
  #input: () => string | undefined
  #result = $state.raw<{ input: string; value?: T; problem?: Problem; isDone?: boolean }>()
  #attempt = $state(0)

  /** `input` names everything that the result depends on. Nothing runs while it is `undefined`. */
  constructor(input: () => string | undefined, work: Work<T>) {
    const current = $derived(input())
    this.#input = () => current
    let last = Promise.resolve()
    $effect(() => {
      void this.#attempt
      if (current === undefined) return
      const [input, ended] = [current, new AbortController()]
      this.#result = undefined
      // The broker limits such jobs, so the last one is cancelled before the next one starts.
      last = Promise.all([last, sleep(QUIET)]).then(() => this.#run(input, work, ended.signal))
      return () => ended.abort()
    })
  }

  async #run(input: string, work: Work<T>, signal: AbortSignal) {
    if (signal.aborted) return
    const update = (change: object) => {
      if (!signal.aborted) this.#result = { ...this.#result, input, ...change }
    }
    await untrack(() => work((value) => update({ value }), signal)).then(
      () => update({ isDone: true }),
      (problem: Problem) => update({ problem }),
    )
  }

  get #current() {
    return this.#result?.input === this.#input() ? this.#result : undefined
  }

  get value(): T | undefined {
    return this.#current?.value
  }

  get problem(): Problem | undefined {
    return this.#current?.problem
  }

  get isDone(): boolean {
    return this.#current?.isDone === true
  }

  repeat() {
    this.#attempt += 1
  }
}
