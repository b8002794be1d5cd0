// What only this library has. The conformance suite runs these against the installed package.

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { test } from 'node:test'
import { inspect, promisify } from 'node:util'
import { Client, RawJson, Reject, Retry, type MillraceError } from 'millrace'
import { client, logger, newQueue, node } from './setup.js'

test('a pending publish keeps the process alive, and an idle client does not', async () => {
  const queue = await newQueue()
  await node(`new Client().queue('${queue.name}').send('last words')`)
  assert.equal((await queue.receive())[0].data, 'last words')
})

test('a stopped worker and handled failures let the process end normally', async () => {
  const queue = await newQueue()
  await queue.send()
  const { stdout } = await node(`
    const client = new Client(), report = (error) => console.log(error.code)
    const worker = client.queue('${queue.name}').work(() => {
      worker.stop()
      throw Object.create(null)
    }, { concurrency: 2, leaseSeconds: 600 })
    worker.run()
    client.queue('missing').work(() => {}).run().catch(report)
    client.queue('missing').send().catch(report)
    client.flush()`)
  assert.equal(stdout, 'queue_not_found\n'.repeat(2))
})

test('raw JSON keeps large integers, whatever its strings contain', async () => {
  const queue = await newQueue()
  const texts = ['{"a":"\\\\","data":["\\"},:[",{}],"n":18446744073709551615}', '9007199254740993']
  await Promise.all(texts.map((it) => queue.send(new RawJson(it))))
  const messages = await queue.receive({ max: 2 })
  assert.deepEqual(messages.map((it) => it.rawData), texts)
  assert.deepEqual(JSON.parse(messages[0].rawEvent), messages[0].event)
})

test('data that cannot be sent fails only its own call', async () => {
  const queue = await newQueue()
  const good = queue.send(new Uint8Array([1, 2, 3]).subarray(1))
  for (const data of [1n, () => {}, { id: new RawJson('1') }, '😀'.slice(0, 1)]) {
    await assert.rejects(queue.send(data), TypeError)
  }
  assert.throws(() => new RawJson('1},{'), SyntaxError)
  await good
  assert.deepEqual((await queue.receive())[0].data, Buffer.from([2, 3]))
  await assert.rejects(queue.send('x'.repeat(5 << 20)), { name: 'TooLargeError' })
})

test('an event that waits for room does not overtake a failed one', async () => {
  const { name } = await newQueue({ max_message_bytes: 2048 })
  const queue = new Client({ bufferBytes: 1, logger }).queue(name)
  const sent = ['x'.repeat(4096), 'small'].map((it) => queue.send(it, { key: 'a' }))
  const codes = await Promise.all(sent.map((it) => it.catch((error: MillraceError) => error.code)))
  assert.deepEqual(codes, ['message_too_large', 'earlier_event_failed'])
})

test('an event that waits for room does not hold up another queue', async () => {
  const [full, other] = [await newQueue({ max_entries: 1 }), await newQueue()]
  await full.send()
  const small = new Client({ bufferBytes: 10_000, timeoutSeconds: 120, logger })
  const stuck = ['x'.repeat(7000), 'waits'].map((it) => small.queue(full.name).send(it))
  await small.queue(other.name).send()
  await client.request('PUT', `/v1/queues/${full.name}`, { body: {} })
  await Promise.all(stuck)
})

/** Runs a worker for one message, and returns what is left in its queue. */
async function leftAfter(handler: () => unknown) {
  const queue = await newQueue()
  await queue.send()
  const worker = queue.work(() => {
    worker.stop()
    return handler()
  })
  await worker.run()
  return (await queue.receive()).map((it) => it.receiveCount)
}

test('a generator is refused or nacked', async () => {
  for (const generator of [function* () {}, async function* () {}]) {
    assert.throws(() => client.queue('any').work(generator), TypeError)
    assert.deepEqual(await leftAfter(generator), [2])
  }
})

test('a returned array of promises is awaited', async () => {
  const fail = () => Promise.reject(new Error('later'))
  assert.deepEqual(await leftAfter(() => [1, 2].map(fail)), [2])
})

test('an error whose message is not a string settles its message', async () => {
  for (const message of [42, Symbol(), Object.create(null) as object]) {
    for (const error of [new Error(), new Retry(), new Reject()]) {
      const left = await leftAfter(() => Promise.reject(Object.assign(error, { message })))
      assert.deepEqual(left, error instanceof Reject ? [] : [2])
    }
  }
})

test('a signal ends a receive and stops a worker', async () => {
  const queue = await newQueue()
  const signal = AbortSignal.timeout(200)
  const ended = queue.work(() => {}).run({ signal })
  await assert.rejects(queue.receive({ waitSeconds: 20, signal }), { name: 'TimeoutError' })
  await ended
})

test('a handler that blocks the event loop loses its lease', async () => {
  const queue = await newQueue()
  await queue.send()
  const worker = queue.work(
    (message) => {
      if (message.receiveCount > 1) worker.stop()
      else Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 3100)
    },
    { leaseSeconds: 3 },
  )
  const signal = AbortSignal.timeout(60_000)
  await worker.run({ signal })
  assert.ok(!signal.aborted, 'the message did not come back')
})

test('neither a client nor the error of a token function shows the token', async () => {
  const secret = randomUUID()
  const token = () => Promise.reject(new Error(secret))
  const failing = new Client({ token, timeoutSeconds: 0.2 })
  const error = await failing.request('GET', '/v1/queues').catch((it: unknown) => it)
  const shown = inspect([error, new Client({ token: secret }).queue('any')], { depth: null })
  assert.ok(shown.includes('bad_token') && !shown.includes(secret), shown)
})

test('JSON that was sent as bytes is parsed', async () => {
  const queue = await newQueue()
  const head = { specversion: '1.0', source: '/', type: 't', datacontenttype: 'application/json' }
  const body = ['{"total":40}', '{'].map((it) => ({ ...head, id: it, data_base64: btoa(it) }))
  const headers = { 'content-type': 'application/cloudevents-batch+json' }
  await client.request('POST', `/v1/queues/${queue.name}/messages`, { body, headers })
  const [json, broken] = await queue.receive({ max: 2 })
  assert.deepEqual([json.data, json.rawData], [{ total: 40 }, '{"total":40}'])
  assert.deepEqual(broken.data, Buffer.from('{'))
})

test('a handler cannot close its client', async () => {
  const queue = await newQueue()
  await queue.send()
  let outcome: unknown
  const worker = queue.work(async () => {
    worker.stop()
    outcome = await client.close().catch(String)
  }, { leaseSeconds: 600 })
  await worker.run()
  assert.match(String(outcome), /a handler cannot close/)
})

test('errors do not keep the bytes of their events', async () => {
  const program = `
    import { createServer } from 'node:net'
    import { setTimeout } from 'node:timers/promises'
    import { Client } from 'millrace'
    const server = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1')
    await new Promise((resolve) => server.on('listening', resolve))
    const urls = ['http://127.0.0.1:' + server.address().port]
    const client = new Client({ urls, timeoutSeconds: 1, logger: { warn() {} } })
    const send = (_, at) => client.queue('q' + at).send('x'.repeat(900_000)).catch((it) => it)
    const errors = await Promise.all(Array.from({ length: 20 }, send))
    await client.close()
    server.close()
    // With any argument, gc collects only the young generation.
    for (let round = 0; round < 3; round++) await setTimeout(100).then(() => gc())
    console.log(errors.length, Math.floor(process.memoryUsage().arrayBuffers / 900_000))`
  const flags = ['--expose-gc', '--input-type=module', '--eval', program]
  assert.equal((await promisify(execFile)(process.execPath, flags)).stdout, '20 0\n')
})
