// The worst problem of each resource. All pages use this, so that they agree.
import { call, type Schemas } from './api/client'
import { diagnose, isSuspect, type Cause } from './diagnosis'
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
import { firing } from './firing.svelte'
import { language } from './language.svelte'
import { measured } from './pages/alarm/words'

export interface Trouble {
  severity: 'warn' | 'bad'
  title: string
  why: string
}

/** A subscription with the obstacle of its cursor, if it has one. */
export type Checked = Subscription & Pick<Schemas['CursorView'], 'obstacle'>

/** Limits of the extra requests in one refresh. Alarms cover the resources beyond them. */
const [SUSPECTS_MAX, CURSORS_MAX] = [200, 10]

/** Obstacles under which a subscription still makes progress. */
export const SLOWING = ['plugin_overloaded', 'plugin_slow', 'overloaded']

const ALARM_CAUSES: Record<string, Cause> = {
  'queue.unattended_seconds': 'no_receivers',
  'queue.push_fails': 'push_fails',
  'queue.redelivery_ratio': 'leases_end_too_soon',
  'queue.dead_lettered': 'dead_letters_grow',
}

/** A push queue has neither consumers nor leases. */
const PUSH_CAUSES: Partial<Record<Cause, Cause>> = {
  no_receivers: 'push_fails',
  leases_end_too_soon: 'push_retries',
}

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

/** Lists all subscriptions, with their obstacles. */
export async function checkedSubscriptions(signal: AbortSignal): Promise<Found<Checked>> {
  const found = await subscriptions(signal)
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

/** What the broker says needs attention, over all resources. */
export const diagnosis = (signal: AbortSignal) => call('get', '/v1/diagnosis', { signal })

/** Describes a finding of the broker. A newer broker may report a code that is not known here. */
export function findingTrouble(one: Schemas['ResourceFinding']): Pick<Trouble, 'title' | 'why'> {
  const { kind, name, code, evidence, text, fix } = one
  const isAlarm = (it: Schemas['AlarmState']) =>
    it.alarm === evidence.names?.[0] && it.object === name
  const alarm = code === 'alarm_fires' && firing.items.find(isAlarm)
  if (alarm) return alarmTrouble(alarm)
  const about = ['node', 'group'].includes(kind) ? { names: [name], ...evidence } : evidence
  return language.text.findings[code]?.(about) ?? { title: text, why: fix ?? '' }
}

/** The groups that lack a leader for another reason than a halt. */
export const leaderless = (cluster?: Schemas['Cluster']) =>
  cluster?.groups.filter((one) => one.leader == null && !one.halted).map((one) => one.id) ?? []

/** Describes a firing alarm. */
export function alarmTrouble(one: Schemas['AlarmState'], isPush = false): Trouble {
  const { findings, overview } = language.text
  const usual = ALARM_CAUSES[one.metric]
  const cause = (isPush && usual && PUSH_CAUSES[usual]) || usual
  const alarm = overview.alarm(one.alarm)
  const value = overview.whenNotified(measured(one))
  return {
    severity: one.severity === 'critical' ? 'bad' : 'warn',
    title: cause ? findings[cause]({}).title : alarm,
    why: cause ? `${alarm}: ${value}` : value,
  }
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

/** Whether group leaders reach a node. Without a leader, only the serving node is known to be up. */
export function nodeState(cluster: Schemas['Cluster'], node: number): 'up' | 'silent' | 'unknown' {
  const own = cluster.groups.flatMap((group) => group.members).filter((one) => one.node === node)
  if (own.some((one) => one.reachable === false)) return 'silent'
  return node === cluster.node || own.some((one) => one.reachable) ? 'up' : 'unknown'
}
