// What lists can tell of a queue at a glance. Its own page asks the broker, which knows more.
import type { Schemas } from './api/client'
import type { Queue } from './figures'
import { size } from './figures'
import { latest, rest, speed } from './past.svelte'

export type Severity = Schemas['Severity']
export type Cause = Schemas['Cause']
export type Evidence = Schemas['Evidence']
export type Finding = Pick<Schemas['Finding'], 'code' | 'severity' | 'evidence'> &
  Partial<Schemas['Finding']>

/** Messages wait so long, in seconds, before nobody seems to receive. */
const WAITED_MIN = 45

/** The page has seen nothing leave for so long, in milliseconds, before it is sure of that. */
const STILL_MIN = 12_000

/** Whoever lets messages wait so long, in seconds, is behind; shorter waves are usual. */
const BEHIND_MIN = 10

/** Slower changes are not worth a word, in messages a second. */
const GROWTH_MIN = 0.5

/** Whether the counters alone cannot show that a queue is healthy. */
export const isSuspect = ({ push, counters }: Queue) =>
  !!push || (counters?.oldest_ready_age_seconds ?? 0) >= WAITED_MIN

/** A push queue has its own setting for the pause. */
export const isPaused = (queue: Queue) => !!(queue.push ?? queue).paused

const reported = ({ name }: Queue, series: string) =>
  latest(`queue:${name} ${series}`, `queue:${name} ready`)

/** The worst that is to be said of a queue. `sources` are the queues whose dead letters come here. */
export function diagnose(queue: Queue, sources: string[] = []): Finding {
  const { counters, push } = queue
  const growth = speed(`queue:${queue.name} backlog`) ?? 0
  const age = counters?.oldest_ready_age_seconds ?? 0
  const messages = counters?.ready ?? 0
  const ratio = fill(queue)
  const unattended = reported(queue, 'unattended_seconds')
  const isStill =
    unattended === undefined
      ? Date.now() - rest(queue.name).since >= STILL_MIN
      : unattended >= WAITED_MIN
  const isWaiting = counters?.leased === 0 && age >= WAITED_MIN && isStill
  const find = (code: Cause, severity: Severity, evidence: Evidence): Finding => ({
    code,
    severity,
    evidence,
  })

  if (push && !push.paused && reported(queue, 'push_fails')) {
    return find('push_fails', 'bad', { messages: size(queue) })
  }
  if (ratio >= 0.98 && queue.overflow === 'drop_oldest')
    return find('drops_oldest', 'warn', { ratio })
  if (ratio >= 0.98 && queue.overflow === 'dead_letter') return find('overflows', 'warn', { ratio })
  if (ratio >= 0.98) return find('full', 'bad', { ratio })
  if (isPaused(queue) && messages > 0) {
    return find(push ? 'push_paused' : 'queue_paused', 'warn', { messages })
  }
  if (sources.length > 0 && messages > 0) {
    // Only the broker knows which of the sources the letters came from.
    return find('dead_letters', 'warn', { messages })
  }
  if (isWaiting) {
    return find(push ? 'push_fails' : 'no_receivers', 'bad', { messages, seconds: age })
  }
  // More consumers would not help a queue at its limit. Only the broker knows whether keys are.
  const leased = counters?.leased ?? 0
  const isLimited = messages > 0 && leased >= (queue.max_leased ?? Infinity)
  if (isLimited && age >= WAITED_MIN) return find('queue_limited', 'warn', { messages })
  const mayBeLimited = isLimited || leased >= (queue.max_leased_per_key ?? Infinity)
  const isGrowing = growth > GROWTH_MIN && age >= BEHIND_MIN
  if (isGrowing && !mayBeLimited && rest(queue.name).hasMoved) {
    return find('receivers_slower', 'warn', { per_second: growth })
  }
  if (ratio >= 0.8) return find('nearly_full', 'warn', { ratio })
  if (size(queue) === 0) return find('empty', 'good', { messages: 0 })
  if (isGrowing) return find('grows', 'info', { per_second: growth, seconds: age })
  return find('steady', 'good', { messages: size(queue), seconds: age })
}

/** How full a queue is, from 0 to 1; 0 without a limit. */
function fill(queue: Queue): number {
  const entries = queue.max_entries ? size(queue) / queue.max_entries : 0
  const bytes = queue.max_bytes ? (queue.counters?.bytes ?? 0) / queue.max_bytes : 0
  return Math.max(entries, bytes)
}

/** Which queues send their dead letters to which. */
export function letterSources(queues: Queue[]): Map<string, string[]> {
  const sources = new Map<string, string[]>()
  for (const queue of queues) {
    const target = queue.dead_letter?.queue
    if (target) sources.set(target, [...(sources.get(target) ?? []), queue.name])
  }
  return sources
}
