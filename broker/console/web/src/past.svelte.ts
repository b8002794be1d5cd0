// The last minutes of each series, for charts that move: what the broker remembers, and what the page
// has seen since. A series has the name that the API gives it, as in `queue:orders ready`.

/** A value at a time; NaN begins a time of which nothing is known. */
export interface Sample {
  at: number
  value: number
}

/** How long samples are kept, in milliseconds. */
export const PAST = 10 * 60_000

/** A longer rest between two samples is a gap: the page was hidden, or showed something else. */
const GAP = 25_000

/** Over how long a speed is taken, in milliseconds. */
const SPEED_OVER = 10_000

/** The shortest time that tells a speed. */
const SPEED_OVER_MIN = 1_500

const all = new Map<string, Sample[]>()
const still = new Map<string, { since: number; hasMoved: boolean }>()
/** For each object, the history requests that were made since its last gap. */
const requested = new Map<string, Set<string>>()
let noted = $state(0)

/** The history requests that need no repeat for an object. A gap in its samples resets them. */
export function requestsOf(object: string): Set<string> {
  if (!requested.has(object)) requested.set(object, new Set())
  return requested.get(object)!
}

/** Drops all samples, since another account may use the same names. */
export function forget() {
  for (const map of [all, still, requested]) map.clear()
}

/** Notes the present values of series. */
export function note(values: Iterable<readonly [string, number]>, at = Date.now()) {
  for (const [name, value] of values) {
    const samples = all.get(name) ?? []
    all.set(name, samples)
    const [before, last] = samples.slice(-2)
    if (last && at - last.at > GAP) {
      samples.push({ at: last.at + 1, value: NaN })
      requested.delete(name.split(' ')[0]!)
    }
    // A value that stands still is a line between two points, however long it stands.
    if (last && before?.value === value && last.value === value && at - last.at <= GAP) last.at = at
    else samples.push({ at, value })
    while (samples[1] && at - samples[1].at > PAST) samples.shift()
  }
  noted += 1
}

/** Fills the periods without samples from the broker's history. Gaps in both remain. */
export function recall(name: string, history: Sample[]) {
  const seen = all.get(name) ?? []
  const end = seen.at(-1)?.at ?? Date.now()
  const missing = history.filter(({ at }) => at < end && Number.isNaN(valueAt(seen, at) ?? NaN))
  // One sample per time: a point that was empty in an earlier history may have a value now.
  const byTime = new Map([...seen, ...missing].map((sample) => [sample.at, sample]))
  const merged = [...byTime.values()].sort((one, other) => one.at - other.at)
  // Values this close are joined, as in `note`: the newest point of a history may still be empty.
  const isBridged = (index: number) => {
    const before = merged.slice(0, index).findLast(isKnown)
    const after = merged.slice(index).find(isKnown)
    return before && after && after.at - before.at <= GAP
  }
  all.set(
    name,
    merged.filter((sample, index) => isKnown(sample) || !isBridged(index)),
  )
  noted += 1
}

const isKnown = (sample: Sample) => !Number.isNaN(sample.value)

/** The last value of a series, unless it is much older than that of the series `reference`. */
export function latest(name: string, reference = name): number | undefined {
  void noted
  const [last, newest] = [name, reference].map((one) => all.get(one)?.at(-1))
  return last && newest && newest.at - last.at <= GAP ? last.value : undefined
}

/** Notes whether something moves. */
export function watch(name: string, isMoving: boolean) {
  const known = still.get(name)
  if (isMoving || !known) still.set(name, { since: Date.now(), hasMoved: isMoving })
}

/** Since when the page has seen something stand still, and whether it saw it move before. */
export function rest(name: string): { since: number; hasMoved: boolean } {
  void noted
  return still.get(name) ?? { since: Date.now(), hasMoved: false }
}

/** The value of a series at a time; undefined where nothing is known. */
function valueAt(samples: Sample[], at: number): number | undefined {
  let [low, high] = [0, samples.length]
  while (low < high) {
    const middle = (low + high) >> 1
    if (samples[middle]!.at < at) low = middle + 1
    else high = middle
  }
  const [before, after] = [samples[low - 1], samples[low]]
  if (after?.at === at) return after.value
  if (!before || !after) return undefined
  const share = (at - before.at) / (after.at - before.at)
  return before.value + share * (after.value - before.value)
}

/** How fast a series changed before a time, a second. */
function speedAt(samples: Sample[], at: number, over = SPEED_OVER): number | undefined {
  const value = valueAt(samples, at)
  // A time of which nothing is known does not hide what came behind it.
  const gap = samples.findLastIndex((one) => one.at <= at && Number.isNaN(one.value))
  const from = Math.max(at - over, samples[gap + 1]?.at ?? at)
  const since = valueAt(samples, from)
  if (value === undefined || since === undefined || at - from < SPEED_OVER_MIN) return undefined
  return (value - since) / ((at - from) / 1_000)
}

/** The change of a series per second, averaged over the last `over` milliseconds. */
export function speed(name: string, over = SPEED_OVER): number | undefined {
  void noted
  const samples = all.get(name) ?? []
  const last = samples.at(-1)
  if (!last || Date.now() - last.at > GAP) return undefined
  const change = speedAt(samples, last.at, over)
  return change !== undefined && Number.isNaN(change) ? undefined : change
}

/** The rate of a total over the last minute, which is steady even if events are rare. */
export function minuteRate(name: string): number | undefined {
  const rate = speed(name, 60_000)
  return rate && Math.max(0, rate)
}

/**
 * The time, in milliseconds, that charts show: a round number of minutes up to `most`, so that the
 * first minute is not a line at the edge. With names, as long as one of these series is known.
 */
export function reach(most: number, ...names: string[]): number {
  void noted
  const known = names.flatMap(
    (name) => all.get(name)?.find((one) => !Number.isNaN(one.value)) ?? [],
  )
  const since = Math.min(...known.map((sample) => sample.at), Date.now() - performance.now())
  const minutes = (Date.now() - since) / 60_000
  return 60_000 * Math.min(most, [0.5, 1, 2, 5].find((some) => minutes <= some) ?? most)
}

/**
 * A series over the last `span` milliseconds, at about `points` points. They lie on round times, so
 * that a line moves and does not tremble. `isSpeed` gives how fast the series changed, never below 0.
 */
export function curve(name: string, span: number, points: number, isSpeed = false): Sample[] {
  void noted
  const samples = all.get(name) ?? []
  const last = samples.at(-1)
  if (!last) return []
  const step = span / points
  const times = []
  for (let at = Math.ceil((last.at - span) / step) * step; at < last.at; at += step) times.push(at)
  times.push(last.at)
  return times.flatMap((at) => {
    const value = isSpeed ? speedAt(samples, at) : valueAt(samples, at)
    if (value === undefined) return []
    return [{ at, value: isSpeed ? Math.max(0, value) : value }]
  })
}
