// The broker's diagnosis and the state of the cluster, in the page's language.
import { call, type Schemas } from './api/client'
import type { Cause } from './diagnosis'
import { firing } from './firing.svelte'
import { language } from './language.svelte'
import { measured } from './pages/alarm/words'

export interface Trouble {
  severity: 'warn' | 'bad'
  title: string
  why: string
}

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

/** The broker's verdict on a node. */
export function nodeState(cluster: Schemas['Cluster'], node: number): 'up' | 'silent' | 'sick' {
  const own = cluster.nodes.find((one) => one.node === node)
  return !own?.up ? 'silent' : own.sickness ? 'sick' : 'up'
}
