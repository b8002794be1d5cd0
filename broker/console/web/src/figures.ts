// What the lists ask for, and what they note for the charts.
import { call, type Schemas } from './api/client'
import { note, PAST, recall, requestsOf, watch, type Sample } from './past.svelte'

export type Queue = Schemas['Queue']
export type Topic = Schemas['Topic']
export type Subscription = Schemas['Subscription']

/** Most things of a kind that a page shows at one time. */
export const SHOWN_MAX = 1_000

export interface Found<T> {
  items: T[]
  /** Whether there are more. */
  isCut: boolean
}

/** A search and an order that the broker applies to all queues or topics. */
export interface Ranking {
  contains?: string
  sort: string
  limit: number
}

/** How many messages a queue has, whatever their state. */
export function size({ counters }: Queue): number {
  return counters ? counters.ready + counters.leased + counters.delayed : 0
}

export async function queues(signal?: AbortSignal, ranking?: Ranking): Promise<Found<Queue>> {
  const query = { usage: true, limit: SHOWN_MAX, ...(ranking as object) }
  const { items, next } = await call('get', '/v1/queues', { query, signal })
  noteQueues(items)
  return { items, isCut: next !== undefined }
}

/** The age of the oldest message is told in whole seconds, and is that much older on arrival. */
const HEAD_SLACK = 2_500

const seen = new Map<string, { backlog: number; head: number }>()

/** Notes the counters of queues, and whether anybody takes messages from them. */
export function noteQueues(items: Queue[]) {
  const now = Date.now()
  const values = items.flatMap((queue): [string, number][] => {
    const { name, counters } = queue
    if (!counters) return []
    const { ready, leased, oldest_ready_age_seconds: age } = counters
    const backlog = ready + leased
    const head = now - (age ?? 0) * 1_000
    const before = seen.get(name) ?? { backlog, head }
    const isYounger = head - before.head > HEAD_SLACK
    watch(name, leased > 0 || backlog < before.backlog || isYounger)
    // A head that moves slowly is compared with where it was when it moved last.
    seen.set(name, { backlog, head: isYounger ? head : before.head })
    return [
      [`queue:${name} ready`, ready],
      [`queue:${name} leased`, leased],
      [`queue:${name} backlog`, ready + leased],
    ]
  })
  note(values, now)
}

export async function topics(
  signal?: AbortSignal,
  ranking?: Ranking | { dormant: boolean },
): Promise<Found<Topic>> {
  const query = { usage: true, limit: SHOWN_MAX, ...(ranking as object) }
  const { items, next } = await call('get', '/v1/topics', { query, signal })
  noteTopics(items)
  return { items, isCut: next !== undefined }
}

export function noteTopics(items: Topic[]) {
  const counted = items.filter((topic) => topic.counters)
  note(counted.map((topic) => [`topic:${topic.name} published`, topic.counters!.published]))
  note(counted.map((topic) => [`topic:${topic.name} arrived`, arrived(topic)]))
}

/** The events that were published to a topic, or passed to it by other topics. */
export const arrived = ({ counters }: Topic) =>
  (counters?.published ?? 0) + (counters?.forwarded ?? 0)

export async function subscriptions(
  signal?: AbortSignal,
  dormant?: boolean,
): Promise<Found<Subscription>> {
  const query = { usage: true, limit: SHOWN_MAX, dormant }
  const { items, next } = await call('get', '/v1/subscriptions', { query, signal })
  return { items, isCut: next !== undefined }
}

export type Looks = Record<string, Record<string, number> | null>

/** The most objects in a request for live values, and the most characters of their names. */
const [WATCHED_MAX, NAMES_LENGTH_MAX] = [200, 6_000]

/** Splits objects into requests, each short enough for the URL limit of common proxies. */
function batches(objects: string[], most: number): string[][] {
  const longest = Math.max(1, ...objects.map((object) => object.length + 7))
  const size = Math.min(most, Math.floor(NAMES_LENGTH_MAX / longest))
  const length = Math.ceil(objects.length / size)
  return Array.from({ length }, (_, at) => objects.slice(at * size, (at + 1) * size))
}

/** Fetches the live values of objects such as `queue:orders`, and notes some series, or all. */
export async function sample(objects: string[], signal?: AbortSignal, series = ''): Promise<Looks> {
  const looks: Looks = {}
  for (const batch of batches(objects, WATCHED_MAX)) {
    const now = await call('get', '/v1/live', { query: { watch: batch.join() }, signal })
    Object.assign(looks, now.objects)
  }
  const wanted = series.split(',')
  note(
    Object.entries(looks).flatMap(([object, values]) =>
      Object.entries(values ?? {})
        .filter(([name]) => !series || wanted.includes(name))
        .map(([name, value]) => [`${object} ${name}`, value] as const),
    ),
  )
  return looks
}

/** As `sample`, and loads the history that charts and rates lack. */
export async function look(objects: string[], signal?: AbortSignal, series = ''): Promise<Looks> {
  const looks = await sample(objects, signal, series)
  await remember(objects, series, signal)
  return looks
}

/** Most objects of which the broker tells the past in one answer. */
const REMEMBERED_MAX = 20

/** Loads the history of some series, or of all: at the first call, and again after each gap. */
export async function remember(objects: string[], series = '', signal?: AbortSignal) {
  const due = objects.filter((object) => !requestsOf(object).has(series))
  await Promise.all(batches(due, REMEMBERED_MAX).map((batch) => loadHistory(batch, series, signal)))
}

async function loadHistory(objects: string[], series: string, signal?: AbortSignal) {
  objects.forEach((object) => requestsOf(object).add(series))
  const from = new Date(Date.now() - PAST).toISOString()
  const query = { object: objects.join(), series, from, step: 10 }
  const past = await call('get', '/v1/history', { query, signal }).catch((problem) => {
    objects.forEach((object) => requestsOf(object).delete(series))
    throw problem
  })
  for (const [object, series] of Object.entries(past.objects)) {
    for (const [name, values] of Object.entries(series)) {
      recall(`${object} ${name}`, samples(past, values))
    }
  }
}

/** The values of a series as points in time. */
export function samples(past: Schemas['HistoryView'], values: (number | null)[]): Sample[] {
  const from = Date.parse(past.from)
  return values.map((value, at) => ({
    at: from + at * past.step_seconds * 1_000,
    value: value ?? NaN,
  }))
}

/** Where a subscription brings events: `{queue}` or `{topic}`, each with its name there. */
export function destinations(
  to: Subscription['to'],
): { as?: string; queue?: string; topic?: string }[] {
  if ('destinations' in to && to.destinations) {
    return Object.entries(to.destinations).map(([as, place]) => ({ as, ...place }))
  }
  return [to as { queue?: string; topic?: string }]
}

/** The names by which a plugin knows the destinations of a subscription. */
export const aliases = (to: Subscription['to']) =>
  destinations(to).map((one) => one.as ?? 'default')
