import type { Schemas } from '../api/client'
import { Scan } from './scan.svelte'

type Found<T> = Schemas['ScanView'] & { items: T[] }

const BATCH = 50

/** A search that collects its matches, and stops after each full batch. */
export class Matches<T> extends Scan<Found<T>> {
  items = $state.raw<T[]>([])

  constructor(
    load: (page: { after?: string; limit: number }, signal: AbortSignal) => Promise<Found<T>>,
  ) {
    super(
      (after, signal) => load({ after, limit: BATCH - (this.items.length % BATCH) }, signal),
      ({ items }) => {
        this.items = [...this.items, ...items]
        return items.length === 0 || this.items.length % BATCH > 0
      },
    )
  }
}
