// The rates on the edges of the topology, from the broker's totals wherever they exist.
import { destinations, look, remember, type Subscription, type Topic } from '../../figures'
import { minuteRate } from '../../past.svelte'
import { inForce, toInForce } from '../../pipeline'
import type { Link } from '../link/links'
import type { Feed } from '../queue/feed'
import { share, type Passage } from './sample.svelte'

export interface Rate {
  perSecond: number
  isEstimate: boolean
}

/** For each router, the queues that only it feeds: their totals are those of its edges. */
let routers = new Map<string, string[]>()

const objectOf = (one: Subscription) => `subscription:${one.topic}/${one.name}`
/** Whether a plugin chooses between several destinations. */
const isRouter = (one: Subscription) =>
  destinations(toInForce(one)).length > 1 && (inForce(one).length > 0 || !!one.canary)
const queuesOf = (one: Subscription) => destinations(toInForce(one)).flatMap((to) => to.queue ?? [])

/** Samples the totals for the edges of `topics`. Rates that cannot be read stay unknown. */
export async function measure(topics: Topic[], all: Subscription[], signal: AbortSignal) {
  const shown = all.filter((one) => topics.some(({ name }) => name === one.topic))
  const fed = all.flatMap(queuesOf)
  const hasOneFeed = (queue: string) => fed.indexOf(queue) === fed.lastIndexOf(queue)
  routers = new Map(
    shown.filter(isRouter).map((one) => [objectOf(one), queuesOf(one).filter(hasOneFeed)]),
  )
  const queues = [...routers.values()].flat().map((name) => `queue:${name}`)
  await Promise.allSettled([
    look([...shown.map(objectOf), ...queues], signal, 'delivered'),
    remember(
      topics.map(({ name }) => `topic:${name}`),
      'published',
      signal,
    ),
  ])
}

/** Samples the totals for the edges of links. */
export async function measureLinks(links: Link[], signal: AbortSignal): Promise<void> {
  const objects = links.map(({ name }) => `link:${name}`)
  await look(objects, signal, 'transferred').catch(() => undefined)
}

/** The events per second that a link transferred over the last minute, if known. */
export const linkRate = (name: string): number | undefined => minuteRate(`link:${name} transferred`)

/** Samples the totals for the edges from queues to topics. */
export async function measureFeeds(feeds: Feed[], signal: AbortSignal): Promise<void> {
  const objects = feeds.map(({ queue }) => `queue:${queue}`)
  await look(objects, signal, 'acked').catch(() => undefined)
}

/** The messages per second that a relay or reply completed over the last minute, if known. */
export const feedRate = ({ queue }: Feed): number | undefined => minuteRate(`queue:${queue} acked`)

/** The deliveries along an edge over the last minute, if known. */
export function rateOf(passage: Passage): Rate | undefined {
  const { topic, subscription, place } = passage
  const object = `subscription:${topic}/${subscription}`
  const queues = place ? routers.get(object) : undefined
  const isCounted = queues?.includes(place!)
  const total = minuteRate(`${isCounted ? `queue:${place}` : object} delivered`)
  const isEstimate = !!queues && !isCounted
  const part = isEstimate ? share(passage) : 1
  if (total === undefined || part === undefined) return undefined
  return { perSecond: total * part, isEstimate }
}
