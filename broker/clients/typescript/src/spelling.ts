// Catches misspelled options, which JavaScript would ignore.

import { Log } from './log.js'

/** The names that other Millrace libraries and the API use for an option of these calls. */
const ALIASES = new Map([
  ['server', { option: 'urls', calls: ['Client'] }],
  ['seconds', { option: 'delaySeconds', calls: ['Retry', 'nack', 'event'] }],
  ['limit', { option: 'timeoutSeconds', calls: ['flush', 'close'] }],
  ['visibility', { option: 'leaseSeconds', calls: ['work', 'workBatch', 'receive', 'extend'] }],
  ['maxmessages', { option: 'max', calls: ['receive', 'workBatch'] }],
  ['errorhandler', { option: 'onError', calls: ['work', 'workBatch'] }],
  ['partitionkey', { option: 'key', calls: ['event'] }],
])

/** A shorter option resembles ordinary words, as `token` does `tokens`. */
const DISTINCTIVE_LETTERS_MIN = 10

const defaultLog = new Log(console)

const letters = (name: string) => name.toLowerCase().replace(/[_-]/g, '')

/** A name without its case, separators and unit. */
const stem = (name: string) => letters(name).replace(/(?<=.)(seconds|secs|ms|time|file|func)$/, '')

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
export function closest(call: string, name: string, known: readonly string[]): string | undefined {
  const given = stem(name)
  const alias = ALIASES.get(given)
  if (alias?.calls.includes(call)) return alias.option

  const isClose = (a: string, b: string) => isWithin(Math.min(Math.floor(b.length / 3), 2), a, b)
  return (
    known.find((option) => stem(option) === given) ??
    known.find((option) => isClose(given, stem(option)) || isClose(name, option))
  )
}

/** Whether a name is too much like the option to be an application's own key. */
const isUnmistakable = (name: string, option: string) =>
  option.length >= DISTINCTIVE_LETTERS_MIN && isWithin(1, letters(name), letters(option))

/** A method that is used as a listener gets something else, such as the name of a signal. */
export const isOptions = (value: unknown): value is object =>
  typeof value === 'object' && value !== null && !Array.isArray(value) &&
  !(value instanceof URL || value instanceof AbortSignal || value instanceof Event)

/**
 * A program may pass its whole configuration, so unknown keys only warn. One that stands in for a
 * missing option throws if it is unmistakable, or if the object has nothing but such keys.
 */
export function checkOptions<T extends object>(
  call: string, options: T, known: readonly (keyof T & string)[], log = defaultLog,
): void {
  if (!isOptions(options)) {
    throw new TypeError(`the options of ${call} must be an object, such as { ${known[0]} }`)
  }

  const names = Object.keys(options)
  const unknown = names.filter((name) => !(known as readonly string[]).includes(name))
  const misspelled = new Map<string, string>()
  for (const name of unknown) {
    const meant = closest(call, name, known)
    if (meant && !(meant in options)) misspelled.set(name, meant)
  }

  for (const name of unknown) {
    const meant = misspelled.get(name)
    if (meant && (misspelled.size === names.length || isUnmistakable(name, meant))) {
      throw new TypeError(`${name} is not an option of ${call}; use \`${meant}\``)
    }
    const hint = meant ? `; did you mean \`${meant}\`?` : ''
    log.once(`${name} is not an option of ${call}, and is ignored${hint}`)
  }
}
