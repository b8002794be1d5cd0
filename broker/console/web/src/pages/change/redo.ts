// Takes the steps of a change's redo, and sums their results.
import { call, type Schemas } from '../../api/client'
import { rest, whenFree } from '../../rehearsal.svelte'
import { COMPILING } from '../plugin/catalog'

/** The counts of all steps so far, with `next` and `obstacle` of the last one. */
export type Sums = Schemas['ChangeRedoStep']

/** `latest`, with the counts of `earlier` added to its own. */
function addCounts<T extends object>(latest: T, earlier?: T): T {
  const fields = Object.entries(latest).map(([name, value]) => [
    name,
    typeof value === 'number' ? value + Number(earlier?.[name as keyof T] ?? 0) : value,
  ])
  return Object.fromEntries(fields)
}

function sumBy<T extends object>(key: keyof T, rows: T[]): T[] {
  const sums = new Map<unknown, T>()
  for (const row of rows) sums.set(row[key], addCounts(row, sums.get(row[key])))
  return [...sums.values()]
}

/** Runs to the end, or until `signal` is aborted. A step that has begun is always counted. */
export async function takeSteps(
  change: number,
  request: object,
  show: (sums: Sums) => void,
  signal: AbortSignal,
) {
  let sums: Sums | undefined
  do {
    const body = { ...request, after: sums?.next }
    const options = { path: { change }, body, isPart: true, patience: COMPILING }
    const step = await whenFree(() => call('post', '/v1/changes/{change}/redo', options), signal)

    sums = {
      ...addCounts(step, sums),
      queues: sumBy('queue', [...(sums?.queues ?? []), ...step.queues]),
      unknown: sumBy('reason', [...(sums?.unknown ?? []), ...step.unknown]),
      lookup_changes: [...(sums?.lookup_changes ?? []), ...(step.lookup_changes ?? [])],
    }
    show(sums)
    if (step.obstacle) await rest()
  } while (sums.next && !signal.aborted)
}
