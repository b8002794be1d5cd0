// The package, and the data and options that an application passes.

import assert from 'node:assert/strict'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { readFileSync } from 'node:fs'
import type { ClientRequest } from 'node:http'
import { createRequire } from 'node:module'
import { test } from 'node:test'
import { runInNewContext } from 'node:vm'
import * as millrace from 'millrace'
import { Client, Message, Retry } from 'millrace'
import { client, logger, logging, newQueue } from './setup.js'

test('import and require give the same classes', () => {
  assert.deepEqual({ ...createRequire(import.meta.url)('millrace') }, { ...millrace })
})

test("the user agent has the package's version", async () => {
  const { version } = JSON.parse(readFileSync('node_modules/millrace/package.json', 'utf8'))
  let agent: unknown
  const note = (it: unknown) => {
    agent = (it as { request: ClientRequest }).request.getHeader('user-agent')
  }
  subscribe('http.client.request.start', note)
  await newQueue()
  unsubscribe('http.client.request.start', note)
  assert.equal(agent, `millrace-typescript/${version}`)
})

class Money {
  #cents = 1
  get cents() {
    return this.#cents
  }
}

test('a value that JSON would lose is refused, and its place is named', async () => {
  const queue = await newQueue()
  const lost = [
    new Map([[1, 2]]), new Set([1]), new Blob(['x']), Promise.resolve(1), new Error('x'), /x/,
    NaN, Infinity, new Date(NaN), new Money(), new URLSearchParams('a=1'), new ReadableStream(),
    runInNewContext('new Map()'), [undefined], { bytes: new Uint8Array(1) }, { total: () => 1 },
  ]
  for (const value of lost) {
    await assert.rejects(queue.send(value), /^TypeError: JSON would lose/)
    await assert.rejects(queue.send({ a: [value] }), /^TypeError: JSON would lose .* at \/a\/0/)
  }
  assert.deepEqual(await queue.receive(), [])
})

test('everyday values arrive as JSON', async () => {
  class Order {
    total = 40
    pay = () => {}
  }
  const queue = await newQueue()
  const price = { toJSON: () => '0.1000000000000000000001' }
  const foreign = runInNewContext('({ list: [{}] })')
  await queue.send({ at: new Date(0), absent: undefined, order: new Order(), price, foreign })
  assert.deepEqual((await queue.receive())[0].data, {
    at: '1970-01-01T00:00:00.000Z',
    order: { total: 40 },
    price: price.toJSON(),
    foreign: { list: [{}] },
  })
})

test("the application's codec gets JSON data, and its errors fail one message", async () => {
  const encoder = (data: unknown) => String(data)
  const queue = await newQueue({ retry_seconds: [600] }, new Client({ encoder, decoder: BigInt }))
  await assert.rejects(queue.send({}), /`encoder` must return JSON/)
  for (const data of [2n ** 80n, 1.5, 'text', Buffer.from('1')]) await queue.send(data)
  const seen: unknown[] = []
  const onError = (error: unknown) => seen.push((error as Error).name)
  await queue.work((it) => seen.push(it.data), { onError }).run({ untilEmpty: true })
  assert.deepEqual(seen, [2n ** 80n, 'SyntaxError', 'text', Buffer.from('1')])
})

test('Message.of equals a message that was sent', async () => {
  const queue = await newQueue()
  const options = { id: 'a1', type: 'order.placed', key: 'a', subject: 'orders/1' }
  const shown = (it: Message) =>
    ({ ...it, raw: it.rawData, event: undefined, receipt: undefined, sequence: undefined })
  for (const data of [{ at: new Date(0) }, 'text', Buffer.from([255]), undefined]) {
    await queue.send(data, options)
    assert.deepEqual(shown(Message.of(data, options)), shown((await queue.receive())[0]))
  }
  assert.equal(Message.of(1, { receiveCount: 3 }).receiveCount, 3)
})

test('a misspelled option is an error that names the right one', async () => {
  const queue = client.queue('any')
  const cases: [(options: never) => unknown, string, string][] = [
    [(it) => new Client(it), 'url', 'urls'],
    [(it) => new Client(it), 'request_timeout', 'requestTimeoutSeconds'],
    [(it) => new Retry(it), 'seconds', 'delaySeconds'],
    [(it) => queue.work(() => {}, it), 'lease', 'leaseSeconds'],
    [(it) => queue.work(() => {}, it), 'concurency', 'concurrency'],
    [(it) => queue.work(() => {}).run(it), 'until_empty', 'untilEmpty'],
    [(it) => queue.work(() => {}).stop(it), 'grace', 'graceSeconds'],
    [(it) => queue.receive(it), 'wait', 'waitSeconds'],
    [(it) => queue.nack([], it), 'delayMs', 'delaySeconds'],
    [(it) => queue.send(1, it), 'content_type', 'contentType'],
    [(it) => client.request('GET', '/v1/me', it), 'header', 'headers'],
    [(it) => client.flush(it), 'timeout', 'timeoutSeconds'],
  ]
  for (const [call, wrong, right] of cases) {
    const message = new RegExp(`^${wrong} is not an option .* \`${right}\`$`)
    await assert.rejects(async () => call({ [wrong]: 1 } as never), { name: 'TypeError', message })
  }
  assert.throws(() => new Client(new URL('http://localhost') as never), TypeError)
  assert.throws(() => new Retry(60 as never), TypeError)
})

test('any other unknown option gives one warning', () => {
  const [own, lines] = logging()
  for (const name of ['a', 'b']) own.queue(name).work(() => {}, { colour: 'red' } as never)
  assert.deepEqual(lines, ['millrace: colour is not an option of work, and is ignored'])
})

test('a client starts with a configuration that has further keys', async () => {
  const hints = {
    server: '', url: '', limit: '', partitionKey: '',
    timeout: '; did you mean `timeoutSeconds`?',
    tokens: '; did you mean `token`?',
  }
  for (const [name, hint] of Object.entries(hints)) {
    const [configured, lines] = logging({ urls: process.env.MILLRACE_SERVER, [name]: 5 })
    await configured.request('GET', '/v1/me')
    assert.deepEqual(lines, [`millrace: ${name} is not an option of Client, and is ignored${hint}`])
  }
})

test('every call takes a configuration that has further keys', async () => {
  const [configured, lines] = logging()
  const queue = await newQueue({}, configured)
  const calls: [(options: never) => unknown, object][] = [
    [(options) => queue.work(() => {}, options), { concurrency: 2, order: 'asc' }],
    [(options) => queue.work(() => {}, options), { leaseSeconds: 5, lease_seconds: 5 }],
    [(options) => queue.work(() => {}).run(options), { untilEmpty: true, signals: [] }],
    [(options) => queue.work(() => {}).stop(options), { graceSeconds: 1, trace: true }],
    [(options) => queue.receive(options), { max: 1, tax: 20 }],
    [(options) => queue.nack([], options), { delaySeconds: 1, season: 2 }],
    [(options) => queue.reject([], options), { reason: 'bad', reasons: [] }],
    [(options) => queue.extend([], options), { leaseSeconds: 5, visibility: 'public' }],
    [(options) => configured.request('GET', '/v1/me', options), { query: {}, header: true }],
    [(options) => configured.flush(options), { timeoutSeconds: 60, limit: 5 }],
    [(options) => configured.close(options), { timeoutSeconds: 60, timeout: 5 }],
  ]
  for (const [call, options] of calls) await call(options as never)

  assert.equal(lines.filter((line) => line.includes('is not an option')).length, calls.length)
  assert.equal(new Retry({ delaySeconds: 1, seconds: 2 } as never).delaySeconds, 1)
})

test('a clear misspelling is an error beside other options too', () => {
  const options = { ordered: true, concurency: 2 }
  assert.throws(() => client.queue('any').work(() => {}, options), /use `concurrency`/)
  assert.throws(() => logging({ timeout_seconds: 5 } as never), /use `timeoutSeconds`/)
})

test("another library's name for an option counts only in that option's call", async () => {
  assert.doesNotThrow(() => new Client({ limit: 5 } as never))
  await assert.rejects(client.flush({ limit: 5 } as never), /use `timeoutSeconds`/)
})

test('stop and close still work as listeners of a signal', async () => {
  const own = new Client({ logger })
  own.queue('any').work(() => {}).stop('SIGTERM' as never)
  assert.equal(await own.close('SIGTERM' as never), undefined)
})

test('a key that is too long for a number is sent as text', async () => {
  const queue = await newQueue()
  await Promise.all([7, 3_000_000_000].map((key) => queue.send(1, { key: key as never })))

  const messages = await queue.receive({ max: 2 })
  assert.deepEqual(messages.map(({ event }) => event.partitionkey), [7, '3000000000'])
})
