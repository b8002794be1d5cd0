// The worst problem of each resource. All pages use this, so that they agree.
import { call, type Schemas } from './api/client'
import { diagnose, isSuspect } from './diagnosis'
import {
  queues,
  sample,
  size,
  subscriptions,
  type Found,
  type Queue,
  type Ranking,
  type Subscription,
} from './figures'
import { alarmTrouble, type Trouble } from './findings'
import { firing } from './firing.svelte'
import { language } from './language.svelte'

/** A subscription with the obstacle of its cursor, if it has one. */
export type Checked = Subscription & Pick<Schemas['CursorView'], 'obstacle'>

/** Limits of the extra requests in one refresh. Alarms cover the resources beyond them. */
const [SUSPECTS_MAX, CURSORS_MAX] = [200, 10]

/** Obstacles under which a subscription still makes progress. */
export const SLOWING = ['plugin_overloaded', 'plugin_slow', 'overloaded']

// A user may be allowed to list a resource but not to read it, or it may just have been deleted.
const ignore = () => undefined

/** Lists queues, and samples the series that their diagnosis needs. */
export async function checkedQueues(signal: AbortSignal, ranking?: Ranking): Promise<Found<Queue>> {
  const found = await queues(signal, ranking)
  const suspects = found.items.filter(isSuspect).sort((one, other) => size(other) - size(one))
  const objects = suspects.slice(0, SUSPECTS_MAX).map(({ name }) => `queue:${name}`)
  await sample(objects, signal, 'unattended_seconds,push_fails').catch(ignore)
  return found
}

/** Lists all subscriptions, dormant ones included, with their obstacles. */
export async function checkedSubscriptions(signal: AbortSignal): Promise<Found<Checked>> {
  const found = await subscriptions(signal, true)
  return { ...found, items: await withObstacles(found.items, signal) }
}

/** Adds the obstacles of the subscriptions that lag most. Each item must name its topic. */
export async function withObstacles(
  items: Subscription[],
  signal: AbortSignal,
): Promise<Checked[]> {
  const object = (one: Subscription) => `subscription:${one.topic}/${one.name}`
  const followers = items.filter((one) => one.run === 'from_events').slice(0, SUSPECTS_MAX)
  const looks = await sample(followers.map(object), signal, 'lag').catch(ignore)
  const lag = (one: Subscription) => looks?.[object(one)]?.lag ?? 0
  const behind = followers
    .filter(lag)
    .sort((one, other) => lag(other) - lag(one))
    .slice(0, CURSORS_MAX)
  const route = '/v1/topics/{topic}/subscriptions/{subscription}/cursor'
  return Promise.all(
    items.map(async (one) => {
      if (!behind.includes(one)) return one
      const path = { topic: one.topic!, subscription: one.name }
      const cursor = await call('get', route, { path, signal }).catch(ignore)
      return { ...one, obstacle: cursor?.obstacle }
    }),
  )
}

/** The worst of a resource's own problem and its firing alarms. */
export function worst(
  kind: string,
  name: string,
  own?: Trouble,
  isPush = false,
): Trouble | undefined {
  const alarms = firing.items
    .filter(
      (one) => one.object === name && one.metric.startsWith(`${kind}.`) && one.severity !== 'info',
    )
    .map((one) => alarmTrouble(one, isPush))
  return [own, ...alarms].find((one) => one?.severity === 'bad') ?? own ?? alarms[0]
}

export const topicTrouble = (name: string) => worst('topic', name)

/** `sources` are the queues whose dead letters go to this one. */
export function queueTrouble(queue: Queue, sources?: string[]): Trouble | undefined {
  const { findings, queues: text } = language.text
  const { code, severity, evidence } = diagnose(queue, sources)
  let own: Trouble | undefined
  if (severity === 'warn' || severity === 'bad') {
    own = { severity, ...findings[code](evidence, !!queue.push) }
  } else if (!queue.counters) own = { severity: 'warn', title: text.unknown, why: '' }
  return worst('queue', queue.name, own, !!queue.push)
}

export const subscriptionTrouble = (one: Checked) =>
  worst('subscription', `${one.topic}/${one.name}`, deliveryTrouble(one))

function deliveryTrouble({ obstacle, paused, counters }: Checked): Trouble | undefined {
  const { overview: text, nav } = language.text
  if (obstacle && !paused) {
    const why = obstacle.detail
    return SLOWING.includes(obstacle.code)
      ? { severity: 'warn', title: text.slowed, why }
      : { severity: 'bad', title: text.blocked, why }
  }
  if (!paused && !counters?.parked) return undefined
  const title = counters?.parked ? text.parkedEvents(counters.parked) : nav.paused
  return { severity: 'warn', title, why: paused ? text.pausedWhy : text.parkedWhy }
}
