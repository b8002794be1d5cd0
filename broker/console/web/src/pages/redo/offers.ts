// The options of a redo that its dry run calls for.
import type { Schemas } from '../../api/client'
import type { Options, Sums } from './steps'

export interface Offers {
  includeConsumed?: boolean
  /** The queues with unreplaced messages, each as `queue/NAME`. */
  destroy?: string[]
  append?: boolean
  admission?: boolean
  /** Whether another start would cover more events, or spare those that met other pins. */
  from?: boolean
  /** The start that covers the events which only `from` corrects. */
  leftSince?: string
}

/** A dry run no longer calls for an option that it has, so the chosen ones are offered too. */
export function offersFor(sums: Sums, chosen: Options, earlier: Offers): Offers {
  const has = (reason: Schemas['UnknownReason']): boolean =>
    sums.unknown.some((gap) => gap.reason === reason)
  const unreplaced = sums.queues.filter((row) => row.unreplaced)
  const destroy = [...unreplaced.map((row) => `queue/${row.queue}`), ...(chosen.destroy ?? [])]

  return {
    includeConsumed:
      chosen.include_consumed || sums.consumed > 0 || has('expired') || has('queue_deleted'),
    destroy: [...new Set(destroy)].sort(),
    append: chosen.append || has('out_of_order'),
    admission: !!chosen.admission || has('other_admission'),
    from: sums.earlier > 0 || !!sums.lookup_changes?.length || (!!chosen.from && earlier.from),
    leftSince: chosen.from ? earlier.leftSince : sums.left_since,
  }
}
