// Where the events of topics go, as far as the newest ones tell: the API has no totals per
// destination. A page looks at a few events at a time, and remembers the last ones.
import { call, type Schemas } from '../../api/client'
import type { Topic } from '../../figures'

/** How many events of a topic count. */
const REMEMBERED = 40

/** How many events are looked at, at one time. */
const LOOKS = 4

type Decisions = Schemas['DecisionView'][]

const remembered = new Map<string, { last: number; events: Decisions[] }>()
let looked = $state(0)
let turn = 0

/** Looks at the newest events of some topics, which take turns. */
export async function look(topics: Topic[], signal: AbortSignal) {
  const isNew = (topic: Topic) =>
    (topic.counters?.published ?? 0) > (remembered.get(topic.name)?.last ?? 0)
  const busy = topics.filter((topic) => topic.counters?.kept && isNew(topic))
  const some = Array.from(
    { length: Math.min(LOOKS, busy.length) },
    (_, at) => busy[(turn + at) % busy.length]!,
  )
  turn += some.length
  await Promise.all(some.map((topic) => explain(topic, signal).catch(() => undefined)))
  looked += 1
}

async function explain({ name, counters }: Topic, signal: AbortSignal) {
  const path = { topic: name, sequence: counters!.published } as never
  const event = await call('get', '/v1/topics/{topic}/events/{sequence}', {
    path,
    query: { explain: true },
    signal,
  })
  const known = remembered.get(name)?.events ?? []
  const events = [...known, event.subscriptions ?? []].slice(-REMEMBERED)
  remembered.set(name, { last: event.sequence, events })
}

/** What brings events on: a subscription of a topic. */
export interface Passage {
  topic: string
  subscription: string
  /** The queue or topic that the subscription brings events to; all that it takes without one. */
  place?: string
}

/** The share of a subscription's sampled deliveries that took a passage; undefined without any. */
export function share({ topic, subscription, place }: Passage): number | undefined {
  void looked
  const delivered = [...remembered].flatMap(([source, { events }]) =>
    events
      .flat()
      .filter(
        (one) =>
          (one.topic ?? source) === topic &&
          one.name === subscription &&
          one.outcome === 'delivered',
      ),
  )
  const passed = delivered.filter(
    (one) => !place || one.to.some((to) => (to.queue ?? to.topic) === place),
  )
  return delivered.length > 0 ? passed.length / delivered.length : undefined
}
