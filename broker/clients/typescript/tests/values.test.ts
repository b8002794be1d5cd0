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

test('stop and close still work as listeners of a signal', async () => {
  const own = new Client({ logger })
  own.queue('any').work(() => {}).stop('SIGTERM' as never)
  assert.equal(await own.close('SIGTERM' as never), undefined)
})
