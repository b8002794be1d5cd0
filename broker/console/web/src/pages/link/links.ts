// How the pages load and describe links.
import { call, type Schemas } from '../../api/client'
import { SHOWN_MAX } from '../../figures'
import { type Trouble } from '../../findings'
import { worst } from '../../health'
import { link } from '../../route.svelte'
import { linkText } from '../../text/links'

export type Link = Schemas['Link']

export const SYSTEMS = { millrace: 'Millrace', sqs: 'Amazon SQS', cmq: 'Tencent CMQ' }

export const listLinks = (signal: AbortSignal): Promise<{ items: Link[] }> =>
  call('get', '/v1/links', { query: { usage: true, limit: SHOWN_MAX }, signal })

export const isOutbound = (one: Link): boolean => one.direction === 'outbound'

/** The topic or queue of a link in this cluster. */
export function localEnd({ local }: Link): { kind: 'topic' | 'queue'; name: string; href: string } {
  const [kind, name] =
    'topic' in local ? (['topic', local.topic] as const) : (['queue', local.queue] as const)
  return { kind, name, href: link([`${kind}s`, name]) }
}

/** Whether the local end of a link is this topic or queue. */
export const isAt = (one: Link, kind: 'topic' | 'queue', name: string): boolean =>
  localEnd(one).kind === kind && localEnd(one).name === name

/** The remote topic or queue, and its first host. An SQS queue is named by its URL. */
export function remoteEnd({ remote }: Link): { name: string; host: string } {
  const [, host = '', ...path] = remote.urls[0]?.split('/').filter(Boolean) ?? []
  return { name: remote.topic ?? remote.queue ?? path.at(-1) ?? '', host }
}

/** The source and the destination of a link. */
export function ends(one: Link): [string, string] {
  const { name, host } = remoteEnd(one)
  const [local, remote] = [localEnd(one).name, `${name} @ ${host}`]
  return isOutbound(one) ? [local, remote] : [remote, local]
}

/** The worst of a link's state, incidents and firing alarms. */
export const linkTrouble = (one: Link): Trouble | undefined =>
  worst('link', one.name, ownTrouble(one))

function ownTrouble({ counters, paused }: Link): Trouble | undefined {
  const text = linkText()
  if (paused) return { severity: 'warn', title: text.states.paused, why: '' }
  if (counters?.state === 'failing') {
    return { severity: 'bad', title: text.states.failing, why: counters.error?.detail ?? '' }
  }
  const incident = counters?.incidents?.[0]
  return incident && { severity: 'warn', title: text.incident, why: incident.detail }
}
