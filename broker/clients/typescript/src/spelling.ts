// Catches misspelled options, which JavaScript would ignore.

import { Log } from './log.js'

/** The names that other Millrace libraries and the API use, and the options that they may mean. */
const ALIASES = new Map([
  ['server', 'urls'],
  ['seconds', 'delaySeconds'],
  ['limit', 'timeoutSeconds'],
  ['visibility', 'leaseSeconds'],
  ['maxmessages', 'max'],
  ['errorhandler', 'onError'],
  ['partitionkey', 'key'],
])

const defaultLog = new Log(console)

/** A name without its case, separators and unit. */
const stem = (name: string) =>
  name.toLowerCase().replace(/[_-]/g, '').replace(/(?<=.)(seconds|secs|ms|time|file|func)$/, '')

/** Whether so many insertions, deletions, replacements or swaps turn one text into the other. */
function isWithin(edits: number, a: string, b: string): boolean {
  if (a === b) return true
  if (!edits) return false
  if (a[0] === b[0]) return isWithin(edits, a.slice(1), b.slice(1))
  const skips = [[1, 0], [0, 1], [1, 1]]
  if (a[0] === b[1] && a[1] === b[0]) skips.push([2, 2])
  return skips.some(([i, j]) => isWithin(edits - 1, a.slice(i), b.slice(j)))
}

/** The known option that was probably meant. */
export function closest(name: string, known: readonly string[]): string | undefined {
  const given = stem(name)
  const isClose = (a: string, b: string) => isWithin(Math.min(Math.floor(b.length / 3), 2), a, b)
  return (
    known.find((it) => stem(it) === given || it === ALIASES.get(given)) ??
    known.find((it) => isClose(given, stem(it)) || isClose(name, it))
  )
}

/** A method that is used as a listener gets something else, such as the name of a signal. */
export const isOptions = (value: unknown): value is object =>
  typeof value === 'object' && value !== null && !Array.isArray(value) &&
  !(value instanceof URL || value instanceof AbortSignal || value instanceof Event)

/** Other unknown options only warn, since a program may pass its whole configuration. */
export function checkOptions<T extends object>(
  call: string, options: T, known: readonly (keyof T & string)[], log = defaultLog,
): void {
  if (!isOptions(options)) {
    throw new TypeError(`the options of ${call} must be an object, such as { ${known[0]} }`)
  }
  for (const name of Object.keys(options)) {
    if ((known as readonly string[]).includes(name)) continue
    const meant = closest(name, known)
    if (meant) throw new TypeError(`${name} is not an option of ${call}; use \`${meant}\``)
    log.once(`${name} is not an option of ${call}, and is ignored`)
  }
}
