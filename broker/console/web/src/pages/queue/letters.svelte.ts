// Selects and counts dead letters.
import { call, type Schemas } from '../../api/client'
import { language } from '../../language.svelte'
import type { Conditions } from '../../search/query.svelte'
import { Scan } from '../../search/scan.svelte'

export type LetterCause = Pick<Schemas['CauseCount'], 'queue' | 'reason'> & { detail?: string }
export type Selection = Conditions & {
  dead_letter?: Partial<LetterCause> & { sequences?: number[] }
}
export type Action = 'redrive' | 'purge'

export const causeText = ({ queue, reason, detail }: LetterCause) =>
  `${queue} · ${language.text.queues.deaths[reason]}${detail ? `: ${detail}` : ''}`

/** The dead letters of one source and reason. */
interface Group {
  cause: LetterCause
  count: number
  details: Map<string, number>
}

/** Bounds memory if every detail is different. Further details count only towards their group. */
const DETAILS_MAX = 20_000

/** Adds up the pages of a count. */
export class LetterCount extends Scan<Schemas['LetterCounts']> {
  total = $state(0)
  /** Largest first. */
  groups = $state.raw<Group[]>([])
  lastSequence = 0
  #groups = new Map<string, Group>()

  constructor(queue: string, selection: Selection = {}) {
    super(
      (after, signal) =>
        call('post', '/v1/queues/{queue}/dead-letters/count', {
          path: { queue },
          body: { ...selection, after },
          signal,
          isQuestion: true,
        }),
      (page) => {
        page.items.forEach((one) => this.#add(one))
        this.lastSequence = page.last_sequence ?? this.lastSequence
        // Copies, so that the rows of changed groups render again.
        this.groups = Array.from(this.#groups.values(), (one) => ({ ...one })).sort(
          (a, b) => b.count - a.count,
        )
        return true
      },
    )
  }

  #add({ queue, reason, detail, count }: Schemas['CauseCount']) {
    const key = `${queue} ${reason}`
    const group: Group = this.#groups.get(key) ?? {
      cause: { queue, reason },
      count: 0,
      details: new Map(),
    }
    this.#groups.set(key, group)
    this.total += count
    group.count += count
    const before = group.details.get(detail) ?? 0
    if (before || group.details.size < DETAILS_MAX) group.details.set(detail, before + count)
  }
}
