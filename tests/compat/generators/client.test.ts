// Uses the types that `run` has generated with openapi-typescript. Compiling is part of the test.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout } from 'node:timers/promises'

import createClient from 'openapi-fetch'

import type { components, paths } from './schema.js'

type Schemas = components['schemas']

const baseUrl = process.env.MILLRACE_SERVER
const headers = { authorization: `Bearer ${process.env.MILLRACE_TOKEN}` }
const client = createClient<paths>({ baseUrl, headers })
const topic = 'typescript'

function succeeded<T>({ data, error }: { data?: T; error?: unknown }): T {
  assert.ok(data, JSON.stringify(error))
  return data
}

const event = (number: number): Schemas['CloudEvent'] => ({
  specversion: '1.0',
  id: String(number),
  source: '/typescript',
  type: 'order.placed',
  partitionkey: `customer-${number}`,
  data: { number },
})

/** Creates a queue, and a subscription of the same name. */
async function subscribe(name: string, to: Schemas['Destinations']) {
  const queue = await client.PUT('/v1/queues/{queue}', {
    params: { path: { queue: name } },
    body: { kind: 'fifo' },
  })
  assert.equal(succeeded(queue).kind, 'fifo')
  const subscription = await client.PUT('/v1/topics/{topic}/subscriptions/{subscription}', {
    params: { path: { topic, subscription: name } },
    body: { to },
  })
  assert.deepEqual(succeeded(subscription).to, to)
}

/** Receives and acknowledges the events 1 and 2, which must be ready and all that there is. */
async function consume(queue: string) {
  const params = { path: { queue } }
  const { messages } = succeeded(
    await client.POST('/v1/queues/{queue}/receive', { params, body: { max: 10 } }),
  )
  assert.deepEqual(messages.map(({ event }) => [event.id, event.partitionkey, event.data]).sort(), [
    ['1', 'customer-1', { number: 1 }],
    ['2', 'customer-2', { number: 2 }],
  ])
  const body = { receipts: messages.map(({ receipt }) => receipt) }
  const answer = await client.POST('/v1/queues/{queue}/ack', { params, body })
  assert.deepEqual(succeeded(answer), { acked: 2, failed: [] })
  const { counters } = succeeded(await client.GET('/v1/queues/{queue}', { params }))
  assert.deepEqual([counters?.ready, counters?.leased], [0, 0])
}

test('published events reach both subscriptions', async () => {
  const params = { path: { topic } }
  assert.equal(succeeded(await client.PUT('/v1/topics/{topic}', { params, body: {} })).name, topic)
  await subscribe('direct', { queue: 'direct' })
  await subscribe('named', { destinations: { eu: { queue: 'named' } } })

  const answer = await client.POST('/v1/topics/{topic}/messages', {
    params,
    // openapi-fetch labels every body as JSON, which would publish the array as one event's data.
    headers: { 'content-type': 'application/cloudevents-batch+json' },
    body: [event(1), event(2)],
  })
  assert.deepEqual(
    succeeded(answer).messages.map(({ id, deliveries }) => [id, deliveries]),
    [
      ['1', 2],
      ['2', 2],
    ],
  )
  // A delivery to another data group may follow the response.
  for (const queue of ['direct', 'named']) {
    const params = { path: { queue } }
    const ready = async () =>
      succeeded(await client.GET('/v1/queues/{queue}', { params })).counters?.ready
    for (let tries = 0; tries < 600 && (await ready()) !== 2; tries++) await setTimeout(100)
    await consume(queue)
  }
})
