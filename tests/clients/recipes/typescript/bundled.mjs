// An application that check.mjs bundles. It prints its event's trace, and the name of an error.

import { trace } from '@opentelemetry/api'
import { BasicTracerProvider } from '@opentelemetry/sdk-trace-base'
import { Client, Reject } from 'millrace'
import required from './required.cjs'

async function main() {
  trace.setGlobalTracerProvider(new BasicTracerProvider())
  const client = new Client()
  await client.request('PUT', '/v1/queues/bundled', { body: {} })
  const queue = client.queue('bundled')
  await queue.send(1)
  await queue.work((it) => console.log(it.traceparent)).run({ untilEmpty: true })
  console.log(await client.queue('missing').receive().catch((error) => error.name))
  console.log(new required.Reject() instanceof Reject)
}

main()
