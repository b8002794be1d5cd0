// The inputs of a resend, and those of an unfinished one, which outlive the page.
import type { Schemas } from '../../api/client'
import { isScope } from '../../filter'
import { searchFilter, type SEARCH_WAYS } from '../../search/query.svelte'
import { session } from '../../session.svelte'
import { isJson } from '../../ui/Compose.svelte'

export interface Choices {
  /** Which time `from` and `to` limit. Both are in UTC, or empty. */
  period: 'published' | 'acked'
  from: string
  to: string
  way: (typeof SEARCH_WAYS)[number]
  value: string
  newIds: boolean
  admission?: Schemas['AdmissionChoice']
  /** The id of the run that these choices have started. */
  resume?: string
}

export function noChoices(): Choices {
  return { period: 'published', from: '', to: '', way: 'id', value: '', newIds: false }
}

/** The conditions of the request, or `undefined` while there is none or the filter is invalid. */
export function selectionOf({ period, from, to, way, value }: Choices): object | undefined {
  if (!from && !to && !value) return undefined
  if (value && isScope(way) && !isJson(value)) return undefined

  const filter = value ? searchFilter(way, value) : undefined
  const start = from || undefined
  const end = to || undefined
  if (period === 'acked') return { filter, acked_from: start, acked_to: end }
  return { filter, from_time: start, to_time: end }
}

const storageKey = (queue: string) => `millrace.resend.${session.account}/${queue}`

/** The resend that this browser has left unfinished. A new one would repeat its messages. */
export function unfinishedResend(queue: string): Choices | undefined {
  return JSON.parse(localStorage.getItem(storageKey(queue)) ?? 'null') ?? undefined
}

export function rememberResend(queue: string, choices: Choices): void {
  localStorage.setItem(storageKey(queue), JSON.stringify(choices))
}

export function forgetResend(queue: string): void {
  localStorage.removeItem(storageKey(queue))
}
