import { untrack } from 'svelte'

import type { Problem, Schemas } from '../api/client'
import { session } from '../session.svelte'

type Page = Schemas['ScanView']

/** Requests the page at a position. */
export type Load<P> = (after: string | undefined, signal: AbortSignal) => Promise<P>

/** A scan on the broker, which advances one request at a time. */
export class Scan<P extends Page> {
  state = $state<'running' | 'stopped' | 'done'>('stopped')
  scanned = $state(0)
  remaining = $state(0)
  undecided = $state(0)
  problem = $state.raw<Problem>()
  #next?: string
  #run?: AbortController
  #load: Load<P>
  #add: (page: P) => boolean

  /** `add` takes each page, and returns whether to request another. */
  constructor(load: Load<P>, add: (page: P) => boolean) {
    this.#load = load
    this.#add = add
  }

  /** Starts the scan, or continues after the last page that arrived. */
  async resume() {
    this.#run?.abort()
    const { signal } = (this.#run = new AbortController())
    this.state = 'running'
    this.problem = undefined
    try {
      let page: P
      do {
        page = await this.#load(this.#next, signal)
        signal.throwIfAborted()
        this.#next = page.next
        this.scanned += page.scanned
        this.undecided += page.undecided
        this.remaining = page.remaining
      } while (this.#add(page) && page.next)
      this.state = page.next ? 'stopped' : 'done'
    } catch (problem) {
      if (signal.aborted) return
      this.problem = problem as Problem
      this.state = 'stopped'
    }
  }

  /** Discards the request in flight, so it suits only scans that change nothing. */
  cancel() {
    this.#run?.abort()
    if (this.state === 'running') this.state = 'stopped'
  }
}

/** Runs the scan that `create` returns, and replaces it when its inputs or the data change. */
export function scanning<T extends Pick<Scan<Page>, 'resume' | 'cancel'> | undefined>(
  create: () => T,
) {
  const current = $derived.by(() => {
    void session.changes
    return create()
  })
  $effect(() => {
    const scan = current
    untrack(() => scan?.resume())
    return () => scan?.cancel()
  })
  return {
    get current(): T {
      return current
    },
  }
}
