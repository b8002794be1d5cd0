// What a page shows is asked for again and again, as long as somebody looks.
import { untrack } from 'svelte'

import type { Problem } from './api/client'
import { session } from './session.svelte'

/** How often figures are asked for, in milliseconds. */
export const OFTEN = 2_000
export const SELDOM = 10_000

/** For what is read by people, and must not change under their eyes. */
export const ONCE = 86_400_000

/** The longest rest after failures, in milliseconds. */
const REST_MAX = 30_000

class Attention {
  isPaused = $state(false)
  isHidden = $state(document.hidden)
  /** The time, to the second, for ages. */
  now = $state(Date.now())

  constructor() {
    document.addEventListener('visibilitychange', () => (this.isHidden = document.hidden))
    setInterval(() => this.isHidden || (this.now = Date.now()), 1_000)
  }
}

export const attention = new Attention()

/** The newest answer to a question, and why there is no newer one. */
export class Live<T> {
  data = $state.raw<T>()
  problem = $state.raw<Problem>()
  /** When `data` came. */
  at = $state(0)
  /** The value of `session.changes` when `data` was requested. */
  changes = $state(0)

  /** Whether `data` may lack a change that this console has made. */
  get isStale(): boolean {
    return this.changes !== session.changes
  }
}

/**
 * Asks `load` now, then every `every` milliseconds while the component is there, and again when
 * something changes that `load` reads before its first `await`. Hidden and paused pages ask nothing,
 * a busy broker is asked less often, and a silent one ever more seldom.
 */
export function live<T>(load: (signal: AbortSignal) => Promise<T>, every = OFTEN): Live<T> {
  const it = new Live<T>()
  $effect(() => {
    const { changes } = session
    if (session.isRefused) return
    // A paused page still shows the result of the user's own change.
    const isResting =
      attention.isHidden || (attention.isPaused && untrack(() => it.at > 0 && !it.isStale))
    // What is asked for once stays as it is when somebody looks away and back.
    if (every < ONCE && isResting) return
    const ended = new AbortController()
    let timer = 0
    let rest = every
    const look = async () => {
      const began = performance.now()
      try {
        const data = await load(ended.signal)
        if (ended.signal.aborted) return
        it.data = data
        it.problem = undefined
        it.at = Date.now()
        it.changes = changes
        if (attention.isPaused) return
        rest = every
      } catch (problem) {
        if (ended.signal.aborted) return
        it.problem = problem as Problem
        // What somebody may see no more, or what is gone, does not stay on the screen.
        if ([403, 404].includes(it.problem.status)) it.data = undefined
        rest = Math.min(rest * 2, REST_MAX)
      }
      timer = window.setTimeout(look, Math.max(rest, 10 * (performance.now() - began)))
    }
    void look()
    return () => {
      ended.abort()
      clearTimeout(timer)
    }
  })
  return it
}
