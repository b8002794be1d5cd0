// Steps through a route that works in pages, as a redo and a resend do, and sums the results.
import { rest, whenFree } from './rehearsal.svelte'

interface Step {
  next?: string
  obstacle?: string
}

export interface Stepper<S> {
  take: (after: string | undefined) => Promise<S>
  add: (step: S, sums?: S) => S
  show: (sums: S) => void
}

/** `latest`, with the counts of `earlier` added to its own. */
export function addCounts<T extends object>(latest: T, earlier?: T): T {
  const fields = Object.entries(latest).map(([name, value]) => [
    name,
    typeof value === 'number' ? value + Number(earlier?.[name as keyof T] ?? 0) : value,
  ])
  return Object.fromEntries(fields)
}

export function sumBy<T extends object>(key: keyof T, rows: T[]): T[] {
  const sums = new Map<unknown, T>()
  for (const row of rows) sums.set(row[key], addCounts(row, sums.get(row[key])))
  return [...sums.values()]
}

/**
 * Runs to the end, or until `signal` is aborted. A step that has begun is always counted. With
 * `sums`, it continues after their last step.
 */
export async function stepThrough<S extends Step>(
  { take, add, show }: Stepper<S>,
  signal: AbortSignal,
  sums?: S,
): Promise<S> {
  do {
    const after = sums?.next
    sums = add(await whenFree(() => take(after), signal), sums)
    show(sums)
    if (sums.obstacle) await rest()
  } while (sums.next && !signal.aborted)
  return sums
}
