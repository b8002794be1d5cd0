// Queues that feed a topic: a relay publishes each message, and a reply each response.
import type { Queue } from '../../figures'

export interface Feed {
  kind: 'relay' | 'reply'
  queue: string
  topic: string
}

export function feedOf(queue: Queue | undefined): Feed | undefined {
  const topic = queue?.push?.topic ?? queue?.push?.reply?.topic
  if (!queue || !topic) return undefined
  return { kind: queue.push?.topic ? 'relay' : 'reply', queue: queue.name, topic }
}

export const feedsInto = (topic: string, queues: Queue[]): Feed[] =>
  queues.flatMap((queue) => feedOf(queue) ?? []).filter((feed) => feed.topic === topic)

/** Omits the request settings that the API shows for a relay, although it sends no requests. */
export function withoutUnused<T extends object>(queue: T): T {
  const { push } = queue as Partial<Queue>
  if (!push?.topic) return queue

  const unused = ['url', 'format', 'max_in_flight', 'timeout_seconds']
  const used = Object.entries(push).filter(([name]) => !unused.includes(name))
  return { ...queue, push: Object.fromEntries(used) }
}
