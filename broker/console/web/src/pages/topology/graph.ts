// The parts of the picture, and the lines between them.
import type { Schemas } from '../../api/client'
import { destinations, type Queue, type Subscription, type Topic } from '../../figures'
import { toInForce } from '../../pipeline'
import { isOutbound, localEnd, remoteEnd, type Link } from '../link/links'
import { feedOf, feedsInto, type Feed } from '../queue/feed'
import { place, type Point } from './columns'
import { placeLabels, type Segment } from './labels'
import type { Passage } from './sample.svelte'

export type Kind = 'topic' | 'subscription' | 'queue' | 'link' | 'remote'

export interface Part {
  id: string
  kind: Kind
  name: string
  subscription?: Subscription
  queue?: Queue
  topic?: Topic
  /** The host of a remote topic or queue. */
  host?: string
  x: number
  y: number
  width: number
  height: number
}

export interface Way {
  from: string
  to: string
  kind: 'flow' | 'letters'
  /** Whose events pass. */
  of?: Passage
  /** The name of the link whose events pass. */
  link?: string
  /** The relay or reply whose events pass. */
  feed?: Feed
  /** What the marked change does here. */
  shift?: Schemas['PathImpact']
  path: string
  label: Point
}

export interface Picture {
  parts: Part[]
  ways: Way[]
  width: number
  height: number
}

export interface Things {
  topics: Topic[]
  subscriptions: Subscription[]
  queues: Queue[]
  links: Link[]
  /** By the name of a topic, the schedules that publish to it. */
  schedules: Map<string, string[]>
  /** That of the marked change. */
  impact?: Schemas['ChangeImpact']
}

/** More parts are no picture, but a net: then one topic is shown at a time. */
export const PARTS_MAX = 70

const HEIGHT = 50

/** Room for the icons and the edges beside a name, and for a letter, in pixels. */
const BESIDE = 62
const LETTER = 7.5

/** Parts of one kind are as wide as the longest name needs, within these. */
const WIDTHS: Record<Kind, [number, number]> = {
  topic: [150, 250],
  subscription: [230, 270],
  queue: [200, 260],
  link: [190, 250],
  remote: [200, 260],
}

type Edge = Pick<Way, 'from' | 'to' | 'kind' | 'of' | 'link' | 'feed' | 'shift'>

export function draw(things: Things, room: number): Picture {
  const { parts, edges } = collect(things)
  if (parts.size === 0) return { parts: [], ways: [], width: 0, height: 0 }
  const known = edges.filter((edge) => parts.has(edge.from) && parts.has(edge.to))
  const { corners, bends, width, height } = place([...parts.values()], known, room)
  for (const part of parts.values()) Object.assign(part, corners.get(part.id))
  const curves = known.map((edge, at) =>
    curve(parts.get(edge.from)!, parts.get(edge.to)!, bends[at]!),
  )
  const labels = placeLabels(curves.map((one) => one.segment))
  const ways = known.map((edge, at) => ({ ...edge, path: curves[at]!.path, label: labels[at]! }))
  return { parts: [...parts.values()], ways, width, height }
}

type Exit = { queue?: string; topic?: string } & Pick<Way, 'shift'>

/** The destinations of a subscription, with those that it has only on the other side of a change. */
export function exits(subscription: Subscription, impact: Things['impact']): Exit[] {
  const name = `${subscription.topic}/${subscription.name}`
  const found: Exit[] = destinations(toInForce(subscription)).map((to) => ({ ...to }))

  for (const shift of impact?.paths.filter((path) => path.subscription === name) ?? []) {
    const inForce = found.find((to) => (to.queue ?? to.topic) === shift.to && !to.shift)
    const isQueue = impact!.queues.some(({ queue }) => queue === shift.to)
    if (inForce) inForce.shift = shift
    else found.push({ [isQueue ? 'queue' : 'topic']: shift.to, shift })
  }
  return found
}

function collect({ topics, subscriptions, queues, links, impact }: Things) {
  const parts = new Map<string, Part>()
  const edges: Edge[] = []
  const add = (kind: Kind, name: string, more: Partial<Part> = {}) => {
    const id = `${kind} ${name}`
    if (!parts.has(id)) {
      parts.set(id, { id, kind, name, x: 0, y: 0, width: 0, height: HEIGHT, ...more })
    }
    return id
  }
  for (const topic of topics) add('topic', topic.name, { topic })
  const target = (to: { queue?: string; topic?: string }) =>
    to.queue
      ? add('queue', to.queue, { queue: queues.find((one) => one.name === to.queue) })
      : add('topic', to.topic!, { topic: topics.find((one) => one.name === to.topic) })
  for (const subscription of subscriptions) {
    const topic = subscription.topic!
    const id = add('subscription', `${topic}/${subscription.name}`, {
      name: subscription.name,
      subscription,
    })
    const of = { topic, subscription: subscription.name }
    edges.push({ from: `topic ${topic}`, to: id, kind: 'flow', of })
    for (const to of exits(subscription, impact)) {
      edges.push({
        from: id,
        to: target(to),
        kind: 'flow',
        of: { ...of, place: to.queue ?? to.topic },
        shift: to.shift,
      })
    }
  }
  for (const one of links) {
    const [near, far] = [localEnd(one), remoteEnd(one)]
    const id = add('link', one.name)
    const local = target({ [near.kind]: near.name })
    // A part for each direction keeps two-way links flowing from left to right.
    const key = [one.direction, one.remote.urls[0], one.remote.topic, one.remote.queue].join(' ')
    const remote = add('remote', key, far)
    const [from, to] = isOutbound(one) ? [local, remote] : [remote, local]
    const flow = { kind: 'flow', link: one.name } as const
    edges.push({ from, to: id, ...flow }, { from: id, to, ...flow })
    if (one.dead_letter) {
      edges.push({ from: id, to: target({ queue: one.dead_letter }), kind: 'letters' })
    }
  }
  // A queue that feeds a topic is drawn even if no subscription delivers to it.
  for (const { queue } of topics.flatMap(({ name }) => feedsInto(name, queues))) target({ queue })
  // This also visits the parts that it adds, since a dead-letter queue can lead further.
  for (const { id, queue } of parts.values()) {
    const feed = feedOf(queue)
    if (feed) edges.push({ from: id, to: target({ topic: feed.topic }), kind: 'flow', feed })
    const letters = queue?.dead_letter?.queue
    if (letters) edges.push({ from: id, to: target({ queue: letters }), kind: 'letters' })
  }
  widen([...parts.values()])
  return { parts, edges }
}

/** Gives the parts of each kind one width. */
function widen(parts: Part[]) {
  for (const [kind, [least, most]] of Object.entries(WIDTHS)) {
    const own = parts.filter((part) => part.kind === kind)
    const needed = BESIDE + LETTER * Math.max(0, ...own.map((part) => part.name.length))
    for (const part of own) part.width = Math.min(most, Math.max(least, needed))
  }
}

/** A calm line from the right side of a part to the left side of another one. */
function curve(from: Part, to: Part, bends: Point[]) {
  const first = { x: from.x + from.width, y: from.y + from.height / 2 }
  const points = [first, ...bends, { x: to.x, y: to.y + to.height / 2 }]
  let path = `M${first.x} ${first.y}`
  for (const [at, point] of points.slice(1).entries()) {
    const before = points[at]!
    const bend = (point.x - before.x) / 2
    path += `C${before.x + bend} ${before.y} ${point.x - bend} ${point.y} ${point.x} ${point.y}`
  }
  return { path, segment: [first, points[1]!] satisfies Segment }
}
