// How alarms are written: objects by their names, and values in the unit of their series.
import type { Schemas } from '../../api/client'
import { bytes, duration, exact, language } from '../../language.svelte'
import { link, lookupLink } from '../../route.svelte'

/** The name of an object; the number of a node alone says little. */
export function called(metric: string, name: string): string {
  const kind = language.text.objectKinds[metric.split('.')[0]!]
  return kind ? `${kind} ${name}` : name
}

/** A value of a series: `15 min` of seconds, `80%` of a ratio. */
export function amount(metric: string, value: number): string {
  if (metric.endsWith('_seconds')) return value < 1 ? `${exact(value)} s` : duration(value)
  if (metric.endsWith('_ratio')) return exact(value, 'percent')
  return metric.endsWith('bytes') ? bytes(value) : exact(value)
}

/** What an alarm saw when it fired: `queue.oldest_seconds 31 s`. */
export const measured = ({ metric, value }: Schemas['AlarmState']) =>
  value === undefined ? metric : `${metric} ${rounded(metric, value)}`

/** A measured value, of which three digits are enough. */
export const rounded = (metric: string, value: number) =>
  amount(metric, value < 100 ? Number(value.toPrecision(3)) : Math.round(value))

/** The page of an object. */
export function href({ metric, object }: Pick<Schemas['AlarmState'], 'metric' | 'object'>): string {
  const kind = metric.split('.')[0]
  const [first, second] = object.split(/[/@]/) as [string, string?]
  if (kind === 'subscription') return link(['topics', first, second!])
  if (kind === 'account') return link(['queues'], { sort: 'bytes' })
  if (kind === 'link') return link(['links', object])
  if (kind === 'user') return link(['access'])
  if (kind === 'plugin') return link(['plugins', first])
  if (kind === 'lookup') return lookupLink(object)
  if (kind === 'group' || kind === 'node') return link(['cluster'])
  return link([kind === 'topic' ? 'topics' : 'queues', object])
}
