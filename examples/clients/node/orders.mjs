// Publishes, sends and handles orders with the TypeScript library.

import { Client } from 'millrace'

const client = new Client()

// The queue gets all events of the topic.
await client.request('PUT', '/v1/queues/orders-js', { body: {} })
await client.request('PUT', '/v1/topics/shop-js', { body: {} })
const body = { to: { queue: 'orders-js' } }
await client.request('PUT', '/v1/topics/shop-js/subscriptions/orders', { body })

const queue = client.queue('orders-js')
await client.topic('shop-js').publish({ sku: 'a-1', count: 3 })
await queue.send({ sku: 'b-2', count: 1 })

// A real worker runs until a signal stops it. This one stops after both orders.
let handled = 0

/** @param {{ data: unknown }} message */
function handle(message) {
  console.log('received', message.data)
  if (++handled === 2) worker.stop()
}

const worker = queue.work(handle)
await worker.run()
await client.close()
