// What a handler begins or returns, and what that means for its message.

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { EventEmitter, on } from 'node:events'
import { PassThrough, pipeline, Readable, Writable } from 'node:stream'
import { test } from 'node:test'
import { setTimeout as delay } from 'node:timers/promises'
import { Worker as Thread } from 'node:worker_threads'
import { Message, Reject, Retry, type Queue } from 'millrace'
import { client, logging, newQueue, node } from './setup.js'

type Handlers = Record<string, (message: Message, queue: Queue) => unknown>

/** Gives each handler one message. Returns the names of those whose call has failed. */
async function failing(handlers: Handlers): Promise<string[]> {
  const names = Object.keys(handlers)
  const queue = await newQueue({ retry_seconds: [600] })
  await Promise.all(names.map((name) => queue.send(name)))

  const failed: string[] = []
  const worker = queue.work((message) => handlers[String(message.data)](message, queue), {
    concurrency: names.length,
    onError: (_, { data }) => void failed.push(String(data)),
  })
  await worker.run({ untilEmpty: true })

  const acks = names.length - failed.length
  assert.deepEqual(worker.counts, { acks, nacks: failed.length, rejects: 0 })
  return names.filter((name) => failed.includes(name))
}

const assertAllFail = async (handlers: Handlers) =>
  assert.deepEqual(await failing(handlers), Object.keys(handlers))

const missing = client.topic('missing')
const failLater = () => delay(50).then(() => Promise.reject(new Error('late')))
const script = (source: string) => spawn(process.execPath, ['-e', source])

function sink(error?: Error): Writable {
  return new Writable({ write: (_chunk, _encoding, done) => void setTimeout(done, 50, error) })
}

test('a failed call that a handler ignores fails its message, and not the process', async () => {
  const output = await newQueue()
  const [other] = logging()
  await assertAllFail({
    send: () => void missing.publish(),
    otherClient: () => void other.topic('missing').publish(),
    badData: () => void output.send(1n),
    request: () => void client.request('POST', '/v1/queues/missing/purge'),
    chained: () => void output.send().then(() => void missing.publish()),
    badVerdict: (message, queue) => void queue.nack(message, 60 as never),
  })
})

test('a failure that a handler has looked at is its own business', async () => {
  const handlers: Handlers = {
    catch: () => void missing.publish().catch(() => {}),
    then: () => void missing.publish().then(() => {}, () => {}),
    allSettled: () => Promise.allSettled([missing.publish()]),
    async awaitedAfterItFailed() {
      const sent = missing.publish()
      await client.flush()
      await assert.rejects(async () => await sent, { code: 'topic_not_found' })
    },
  }
  assert.deepEqual(await failing(handlers), [])
})

test('a send or request whose wait has timed out does not fail its message', async () => {
  const [impatient] = logging({ timeoutSeconds: 3 })
  const full = await newQueue({ max_entries: 1 })
  await full.send()

  const handlers: Handlers = {
    race: () => Promise.race([impatient.queue(full.name).send(), delay(50)]),
    async signal() {
      const path = `/v1/queues/${(await newQueue()).name}/receive`
      const signal = AbortSignal.timeout(50)
      const options = { body: { wait_seconds: 20 }, waitSeconds: 20, signal }
      await assert.rejects(client.request('POST', path, options), { name: 'TimeoutError' })
    },
  }
  assert.deepEqual(await failing(handlers), [])
  assert.equal((await impatient.close({ timeoutSeconds: 60 })).failed, 1)
})

test('a failed verdict that a handler ignores is logged', async () => {
  const [own, lines] = logging()
  const queue = await newQueue({}, own)
  await queue.send()
  await queue.work((message) => {
    void queue.ack(message).then(() => void own.queue('missing').ack(message))
  }).run({ untilEmpty: true })

  assert.match(lines.join(), /did not wait for has failed: NotFoundError/)
})

test("a callback of a handler's send can close the client", async () => {
  const [own] = logging()
  const queue = await newQueue({}, own)
  const output = await newQueue({}, own)
  await queue.send()

  let closed: Promise<void> | undefined
  const worker = queue.work(() => void output.send().then(() => void (closed = own.close())))
  await worker.run()
  await closed
  assert.equal(worker.counts.acks, 1)
})

test('returned work that fails, or cannot begin, fails its message', async () => {
  await assertAllFail({
    set: () => new Set([failLater()]),
    map: () => ({ saved: new Map([['a', failLater()]]) }),
    listing: () => [failLater()].values(),
    asyncIterator: () => on(new EventEmitter(), 'row'),
    unreadStream: () => Readable.from([1]),
    unreadWebStream: () => new Blob(['a']).stream(),
    pipe: () => Readable.from(['a']).pipe(sink(new Error('full'))),
    pipeline: () => pipeline(Readable.from(['a']), sink(new Error('full')), () => {}),
    ended: () => sink(new Error('full')).end('a'),
    child: () => ({ child: script('process.exit(3)') }),
    noProgram: () => spawn('/no/such/program'),
    thread: () => new Thread('throw new Error("a bug")', { eval: true }),
    timer: () => setTimeout(() => void missing.publish(), 50),
    immediate: () => setImmediate(() => void missing.publish()),
  })
})

test('returned work that succeeds is done before the ack', async () => {
  const done: string[] = []
  const note = (name: string) => () => void done.push(name)
  const slowSource = () => Readable.from([1, 2]).map(() => delay(50, 'a'))
  const handlers: Record<string, () => unknown> = {
    read: () => slowSource().on('data', () => {}).on('end', note('read')),
    pipe: () => slowSource().pipe(sink()).on('finish', note('pipe')),
    pipeline: () => pipeline(slowSource(), sink().on('finish', note('pipeline')), () => {}),
    openPipe: () => slowSource().on('end', note('openPipe')).pipe(sink(), { end: false }),
    child: () => script('console.log("x".repeat(1e6))').on('exit', note('child')),
    thread: () => new Thread('', { eval: true }).on('exit', note('thread')),
    timer: () => setTimeout(note('timer'), 300),
  }

  for (const [name, handler] of Object.entries(handlers)) {
    assert.deepEqual(await failing({ [name]: handler }), [])
    assert.equal(done.at(-1), name)
  }
})

test('a long-lived object that a handler returns by accident is not its work', async (t) => {
  const logger = new PassThrough().resume()
  const watchdog = setTimeout(() => {}, 3_600_000)
  const helper = new Thread('setInterval(() => {}, 1000)', { eval: true })
  const cache = new Map<string, unknown>()
  t.after(() => (clearTimeout(watchdog), helper.terminate()))

  const handlers: Handlers = {
    logger: () => logger,
    stdout: () => process.stdout,
    watchdog: () => watchdog.refresh(),
    background: () => setInterval(() => {}, 3_600_000).unref(),
    helper: () => helper.once('message', () => {}),
    cache: ({ id }) => cache.set(id, { id }),
    keys: () => new Map([[1, 2]]).keys(),
    response: () => ({ status: 200, data: Readable.from(['unread']) }),
    fetched: () => new Response('unread'),
    bytes: () => Buffer.from('a'),
  }
  assert.deepEqual(await failing(handlers), [])

  cache.set('of another message', new Promise(() => {}))
  assert.deepEqual(await failing({ cache: handlers.cache }), [])
})

test('only an error that has nothing but verdicts is one', async () => {
  const cases: [Error, 'nacks' | 'rejects'][] = [
    [new AggregateError([new AggregateError([new Reject()])]), 'rejects'],
    [new AggregateError([new Reject(), new Retry()]), 'nacks'],
    [new AggregateError([new Reject(), new Error()]), 'nacks'],
    [new AggregateError([]), 'nacks'],
    [new Error('try again', { cause: new Reject() }), 'nacks'],
  ]

  for (const [error, verdict] of cases) {
    const queue = await newQueue({ retry_seconds: [600] })
    await queue.send()
    const worker = queue.work(() => Promise.reject(error))
    await worker.run({ untilEmpty: true })
    assert.equal(worker.counts[verdict], 1)
  }
})

test('onError of a batch gets the messages that the handler has not settled', async () => {
  const queue = await newQueue({ retry_seconds: [600] })
  await Promise.all(['a', 'b', 'c'].map((name) => queue.send(name)))

  const failed: unknown[] = []
  const handler = (messages: Message[]) => {
    void queue.ack(messages.splice(1, 1))
    throw new Error('the commit failed')
  }
  const onError = (_: unknown, { data }: Message) => failed.push(data)
  await queue.workBatch(handler, { max: 3, narrow: false, onError }).run({ untilEmpty: true })
  assert.deepEqual(failed, ['a', 'c'])
})

test('a Reject keeps the message and cause of an error, and names only a message', () => {
  const cause = new Error('no total')
  const named = new Reject('bad row', { cause, only: Message.of() })
  assert.deepEqual([named.message, named.cause], ['bad row', cause])
  assert.equal('cause' in new Reject('bad row', { only: Message.of() }), false)
  assert.throws(() => new Reject('bad row', { only: 'an id' as never }), TypeError)
})

test('the event loop turns between the calls that narrow a batch down', async () => {
  const queue = await newQueue({ retry_seconds: [600] })
  await Promise.all(['bad', 'a', 'b', 'c'].map((name) => queue.send(name)))

  let turn = 0
  const turns: number[] = []
  const worker = queue.workBatch((messages) => {
    turns.push(turn)
    setImmediate(() => turn++)
    if (messages.some(({ data }) => data === 'bad')) throw new Error('a bad row')
  }, { max: 4 })
  await worker.run({ untilEmpty: true })

  assert.deepEqual(turns, [0, 1, 2, 3, 4])
  assert.deepEqual(worker.counts, { acks: 3, nacks: 1, rejects: 0 })
})

test('a thread and a cluster child send their buffered events before a normal end', async () => {
  const queue = await newQueue()
  const send = `new (require('millrace').Client)().queue('${queue.name}').send()`
  await node(`
    const cluster = require('node:cluster')
    if (cluster.isPrimary) {
      new (require('node:worker_threads').Worker)(${JSON.stringify(send)}, { eval: true })
      cluster.setupPrimary({ exec: 'unused' })
      cluster.fork()
    } else {
      ${send}
      cluster.worker.disconnect()
    }`)
  assert.equal((await queue.receive({ max: 10 })).length, 2)
})

test('process.exit names the events that it leaves behind', async () => {
  const { stderr } = await node("new Client().queue('any').send(); process.exit()")
  assert.match(stderr, /exiting: 1 buffered events may be lost/)
})

test('a failed send that reaches no catch fails its message if the process lives on', async () => {
  const queue = await newQueue({ retry_seconds: [600] })
  await Promise.all(['uncaught', 'caught'].map((name) => queue.send(name)))

  const { stdout } = await node(`
    process.on('unhandledRejection', () => {})
    const client = new Client()
    const worker = client.queue('${queue.name}').work(({ data }) => {
      [1].forEach(async () => {
        try { await client.topic('missing').publish() }
        catch (error) { if (data === 'uncaught') throw error }
      })
    }, { onError: (_, { data }) => console.log(data) })
    worker.run({ untilEmpty: true }).then(() => console.log(worker.counts.acks))`)
  assert.equal(stdout, 'uncaught\n1\n')
})
