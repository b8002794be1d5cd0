// An application that check.mjs bundles. It prints its event's trace, and the name of an error.

import { trace } from '@opentelemetry/api'
import { TracerProvider } from '@opentelemetry/sdk-trace'
import { Client, Reject } from 'millrace'
import required from './required.cjs'

async function main() {
  trace.setGlobalTracerProvider(new TracerProvider())
  const client = new Client()
  await client.request('PUT', '/v1/queues/bundled', { body: {} })
  const queue = client.queue('bundled')
  await queue.send(1)
  await queue.work((it) => console.log(it.traceparent)).run({ untilEmpty: true })
  console.log(await client.queue('missing').receive().catch((error) => error.name))
  console.log(new required.Reject() instanceof Reject)
}

main()
