// An example for an empty broker: orders, as the README has them. The broker itself keeps it alive.
import { call } from './api/client'

const TOPIC = 'example-orders'
const QUEUES = ['example-archive', 'example-large']
const SCHEDULES = ['example-small-order', 'example-large-order']

/** The example never holds more than that, nor for longer. */
const LIMITS = { max_entries: 10_000, overflow: 'drop_oldest', retention_seconds: 3_600 }

/** Whether a topic of this name belongs to the example. */
export const isExample = (topic: string) => topic === TOPIC

const order = (total: number) => ({
  specversion: '1.0',
  type: 'order.placed',
  source: '/example',
  data: { total, currency: 'EUR' },
})

export async function makeExample() {
  // A second attempt replaces what a failed one has left.
  const part = { isPart: true, before: 'any' } as const
  const [archive, large] = QUEUES
  const make = (queue: string) =>
    call('put', '/v1/queues/{queue}', { path: { queue }, body: LIMITS, ...part })
  const keep = { path: { topic: TOPIC }, body: { retention_seconds: 3_600 }, ...part }
  await Promise.all([call('put', '/v1/topics/{topic}', keep), ...QUEUES.map(make)])
  const subscribe = (subscription: string, body: object) =>
    call('put', '/v1/topics/{topic}/subscriptions/{subscription}', {
      path: { topic: TOPIC, subscription },
      body,
      ...part,
    })
  const filter = { match: { total: [{ numeric: ['>', 100] }] }, scope: 'data' }
  await Promise.all([
    subscribe('everything', { to: { queue: archive } }),
    subscribe('large-orders', { to: { queue: large }, filter }),
  ])
  const repeat = (schedule: string, every_seconds: number, total: number) =>
    call('put', '/v1/schedules/{schedule}', {
      path: { schedule },
      body: { every_seconds, to: { topic: TOPIC }, event: order(total), missed: 'skip' },
      ...part,
    })
  await Promise.all([repeat(SCHEDULES[0]!, 1, 42), repeat(SCHEDULES[1]!, 4, 420)])
  const events = Array.from({ length: 10 }, (_, at) => ({
    ...order(30 + 25 * at),
    id: `example-${at}`,
  }))
  await call('post', '/v1/topics/{topic}/messages', {
    path: { topic: TOPIC },
    headers: { 'content-type': 'application/cloudevents-batch+json' },
    body: events,
  })
}

export async function removeExample() {
  // A part that somebody has removed already is no failure.
  const gone = (problem: { status: number }) => {
    if (problem.status !== 404) throw problem
  }
  const isPart = true
  for (const schedule of SCHEDULES) {
    await call('delete', '/v1/schedules/{schedule}', { path: { schedule }, isPart }).catch(gone)
  }
  const query = { cascade: true }
  await call('delete', '/v1/topics/{topic}', { path: { topic: TOPIC }, query, isPart }).catch(gone)
  for (const queue of QUEUES)
    await call('delete', '/v1/queues/{queue}', { path: { queue } }).catch(gone)
}
