// Workers and receives inside an application: its event loop, its log and its shutdown.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { client, logging, newQueue, node, until } from './setup.js'

test('short computations that add up to more than a lease are all acked', async () => {
  const queue = await newQueue()
  await Promise.all(Array.from({ length: 20 }, () => queue.send()))
  const counts: number[] = []
  const worker = queue.work(async (message) => {
    await Promise.resolve()
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 500)
    if (counts.push(message.receiveCount) > 20) worker.stop()
  }, { concurrency: 20, leaseSeconds: 9 })
  await worker.run({ untilEmpty: true })
  assert.deepEqual(counts, Array(20).fill(1))
})

test('quick handlers start without a turn of the event loop for each', async () => {
  const queue = await newQueue()
  await Promise.all(Array.from({ length: 64 }, () => queue.send()))
  let turn = 0
  const turns: number[] = []
  await queue.work(() => {
    turns.push(turn)
    setImmediate(() => turn++)
  }, { concurrency: 64 }).run({ untilEmpty: true })
  assert.equal(turns.length, 64)
  assert.ok(new Set(turns).size < 64)
})

test('work inside returned arrays and plain objects decides the verdict', async () => {
  const late = () => setTimeout(50).then(() => Promise.reject(new Error('late')))
  const cycle: Record<string, unknown> = { saved: setTimeout(50) }
  cycle.self = Promise.resolve(cycle)
  const results: Record<string, () => unknown> = {
    object: () => ({ slow: setTimeout(100), saved: late() }),
    nested: () => [[1, [late()]]],
    resolved: () => ({ a: Promise.resolve([{ b: late() }]) }),
    deepest: () => [[[[[[[[late()]]]]]]]],
    generator: () => ({ steps: (function* () { yield 1 })() }),
    cycle: () => cycle,
    getter: () => ({ get lazy() { return late() } }),
  }
  const queue = await newQueue({ retry_seconds: [600] })
  await Promise.all(Object.keys(results).map((it) => queue.send(it)))
  const failed: unknown[] = []
  await queue.work(({ data }) => results[String(data)](), {
    concurrency: 8,
    onError: (_, { data }) => void failed.push(data),
  }).run({ untilEmpty: true })
  assert.deepEqual(failed.sort(), ['deepest', 'generator', 'nested', 'object', 'resolved'])
})

test('errors are logged with their causes, and repeats are counted', async () => {
  const [own, lines] = logging()
  const queue = await newQueue({ retry_seconds: [600] }, own)
  for (const cause of ['refused', 'refused', 'refused', 'reset']) await queue.send(cause)
  await queue.work(({ data }) => {
    throw new TypeError('fetch failed', { cause: new AggregateError([new Error(String(data))]) })
  }).run({ untilEmpty: true })
  const errors = lines.filter((it) => it.includes('fetch failed'))
  assert.match(errors[0], /caused by Error: refused/)
  assert.ok(errors.some((it) => it.includes('caused by Error: reset')))
  const repeats = errors.map((it) => Number(/\((\d+) more/.exec(it)?.[1] ?? 1))
  assert.equal(repeats.reduce((a, b) => a + b), 4)
})

test('an error of onError is logged, and the message is still nacked', async () => {
  const [own, lines] = logging()
  const queue = await newQueue({}, own)
  await queue.send()
  const onError = () => Promise.reject(new Error('the tracker is down'))
  const worker = queue.work(() => {
    worker.stop()
    throw new Error('a bug')
  }, { onError })
  await worker.run()
  assert.match(lines.join(), /onError .* the tracker is down/)
  assert.equal((await queue.receive())[0].receiveCount, 2)
})

test("a worker's close waits for its handler, which cannot call it", async () => {
  const queue = await newQueue()
  await queue.send()
  const steps: string[] = []
  const worker = queue.work(async () => {
    steps.push(String(await worker.close().catch(() => 'refused')))
    await setTimeout(200)
    steps.push('handled')
  })
  void worker.run()
  await until(() => steps.length)
  await worker.close()
  assert.deepEqual([steps, worker.running], [['refused', 'handled'], false])
})

test('after the limit of close, neither handlers nor events keep the process alive', async () => {
  const [busy, full] = [await newQueue(), await newQueue({ max_entries: 1 })]
  await Promise.all([busy.send(), full.send()])
  const { stdout } = await node(`
    const client = new Client({ timeoutSeconds: 600 })
    const started = new Promise((resolve) => client.queue('${busy.name}').work((_, signal) => {
      signal.onabort = () => console.log('cancelled')
      return new Promise(resolve)
    }, { graceSeconds: 600, leaseSeconds: 600 }).run())
    client.queue('${full.name}').send().catch((error) => {
      console.log(/^(closed|outcome_unknown)$/.test(error.code))
    })
    started.then(() => client.close({ timeoutSeconds: 1 })).then((it) => console.log(it.pending))`)
  assert.deepEqual(stdout.trim().split('\n').sort(), ['1', 'cancelled', 'true'])
})

test('a cancelled receive releases what was on its way', async () => {
  for (const waitSeconds of [0, 20]) {
    const queue = await newQueue({ visibility_seconds: 600 })
    if (!waitSeconds) await queue.send()
    const cancel = new AbortController()
    const received = queue.receive({ waitSeconds, signal: cancel.signal })
    if (waitSeconds) await setTimeout(100)
    cancel.abort()
    await assert.rejects(received, { name: 'AbortError' })
    if (waitSeconds) await queue.send()
    await client.flush()
    assert.deepEqual((await queue.receive()).map((it) => it.receiveCount), [1])
  }
})
