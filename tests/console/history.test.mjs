// What became of an event, and sending it again. Each test has a topic and queues of its own.
import assert from 'node:assert/strict'
import { mkdirSync, readFileSync } from 'node:fs'
import { after, afterEach, before, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'

import { ask, close, open, server } from './browser.mjs'

const operator = readFileSync(process.env.MILLRACE_OPERATOR_TOKENS, 'utf8').trim()
const pictures = process.env.MILLRACE_PICTURES
const api = (method, path, body, headers) =>
  ask(method, `/v1/${path}`, body, { authorization: `Bearer ${operator}`, ...headers })

let tab, page
let published = 0

const button = (name, within = page) => within.getByRole('button', { name, exact: true })
const dialog = () => page.getByRole('dialog').last()
const shows = (text, within = page) => within.getByText(text).first().waitFor()
const field = (name) => dialog().getByLabel(name, { exact: true })
const timeline = (queue) => page.getByRole('region', { name: `Timeline in ${queue}`, exact: true })
const ready = async (queue) => (await api('GET', `queues/${queue}`)).counters.ready
const idsOf = (messages) => messages.map(({ event }) => event.id)

/** The time of day in a timestamp. The browser is in UTC. */
const clock = (at) => at.slice(11, 19)

async function go(hash) {
  await page.goto('about:blank')
  await page.goto(`${server}/console/#/${hash}`)
}

async function signIn(user, policies, options) {
  await api('PUT', `users/${user}`, { policies })
  const { token } = await api('POST', `users/${user}/keys`, {})
  tab = await open({ timezoneId: 'UTC', ...options })
  page = tab.page
  await page.goto(`${server}/console/`)
  await page.locator('input[type=password]').fill(token)
  await page.keyboard.press('Enter')
  await page.locator('input[type=password]').waitFor({ state: 'detached' })
}

/** Runs `work` in another browser. */
async function asUser(user, policies, options, work) {
  const usual = tab
  await signIn(user, policies, options)
  try {
    await work()
    await tab.assertClean()
  } finally {
    await page.context().close()
    tab = usual
    page = tab.page
  }
}

/** Checks the page on a phone and on a desktop, and takes its pictures if they are wanted. */
async function assertPresentable(name) {
  for (const width of [390, 1280]) {
    await page.setViewportSize({ width, height: 900 })
    await page.evaluate(() => new Promise(requestAnimationFrame))
    await tab.assertFits(width)
    await tab.assertAccessible()
    if (!pictures) continue
    mkdirSync(pictures, { recursive: true })
    await page.screenshot({ path: `${pictures}/history-${name}-${width}.png` })
  }
}

/** Makes a topic with one subscription for each of the queues. */
async function setUp(topic, queues) {
  await api('PUT', `topics/${topic}`, {})
  for (const [queue, config] of Object.entries(queues)) {
    await api('PUT', `queues/${queue}`, config)
    await api('PUT', `topics/${topic}/subscriptions/to-${queue}`, { to: { queue } })
  }
}

/** Returns the ids of the events. */
async function publish(topic, count) {
  const ids = Array.from({ length: count }, () => `order-${++published}`)
  const events = ids.map((id) => ({ specversion: '1.0', id, source: '/shop', type: 'paid' }))
  const headers = { 'content-type': 'application/cloudevents-batch+json' }
  await api('POST', `topics/${topic}/messages`, events, headers)
  return ids
}

/** Receives exactly `count` messages, and acks or rejects them. */
async function consume(queue, count, verb = 'ack') {
  const received = []
  while (received.length < count) {
    const body = { max: Math.min(count - received.length, 100), wait_seconds: 20 }
    const { messages } = await api('POST', `queues/${queue}/receive`, body)
    assert.ok(messages.length > 0, `${queue} had only ${received.length} of ${count} messages`)
    await api('POST', `queues/${queue}/${verb}`, { receipts: messages.map((one) => one.receipt) })
    received.push(...messages)
  }
  return received
}

/** Waits for the next second, and returns it as the value of a time input. */
async function nextSecond() {
  await sleep(1_050 - (Date.now() % 1_000))
  // Inputs write a whole minute without its seconds.
  return new Date().toISOString().slice(0, 19).replace(/:00$/, '')
}

/** A promise that the test resolves. */
function gate() {
  let resolve
  const opened = new Promise((done) => (resolve = done))
  return { opened, open: resolve }
}

before(() => signIn('ann', ['administrator']))
afterEach(async () => {
  await page.unrouteAll({ behavior: 'ignoreErrors' })
  await tab.assertClean()
})
after(close)

test('support finds out whether an order reached billing, and when', async () => {
  await api('PUT', 'queues/billing-dead', {})
  const billing = { dead_letter: { queue: 'billing-dead', max_receives: 3 } }
  await setUp('orders', { billing, shipping: {}, archive: { history: false } })
  const [id] = await publish('orders', 1)
  await consume('billing', 1, 'reject')
  await consume('archive', 1)

  await go('topics/orders?tab=events')
  await page.getByRole('search').getByRole('combobox').first().selectOption('id')
  await page.getByLabel('Equals').fill(id)
  await button('Search').click()
  await shows('1 match')
  await button('paid').click()
  await shows('Now a dead letter in billing-dead', timeline('billing'))
  await assertPresentable('dead')

  await timeline('billing').getByRole('link', { name: 'message 1 of billing-dead' }).click()
  await button('Retry', page.locator('main aside')).click()
  await button('Retry 1 dead letter').click()
  await shows('Moved 1 of 1')
  await nextSecond()
  await consume('billing', 1)

  await go('topics/orders?tab=events&event=1')
  const { accepted_at } = await api('GET', 'topics/orders/events/1')
  const [ack] = (await api('GET', 'queues/billing/history?outcome=acknowledged')).items
  await shows(`Reached billing at ${clock(accepted_at)}`, timeline('billing'))
  await shows(`Acknowledged at ${clock(ack.at)}`, timeline('billing'))
  const steps = await timeline('billing').locator('li > :last-child').allInnerTexts()
  const lines = steps.map((step) => step.replace('\n', ' · '))
  assert.deepEqual(lines, [
    'Delivered',
    'Dead-lettered to billing-dead: rejected by the consumer · message 1 of billing · 1 receive',
    'Retried: moved to billing · message 1 of billing-dead',
    'Acknowledged · message 2 of billing · 1 receive',
  ])

  await shows('Still in shipping', timeline('shipping'))
  await shows(/Unknown: the history .* is turned off/, timeline('archive'))
  assert.equal(await timeline('archive').locator('.good').count(), 0)
  // Only the queue without a history is left with its bare state.
  assert.equal(await page.getByText(/no longer queued|another group/).count(), 1)
  await assertPresentable('timeline')
})

test('an ack in the dead-letter queue is not shown as a success', async () => {
  await api('PUT', 'queues/tax-dead', {})
  await setUp('taxes', { tax: { dead_letter: { queue: 'tax-dead', max_receives: 3 } } })
  await publish('taxes', 1)
  await consume('tax', 1, 'reject')
  await consume('tax-dead', 1)

  await go('topics/taxes?tab=events&event=1')
  await shows('Acknowledged in tax-dead at', timeline('tax'))
  assert.equal(await timeline('tax').locator('.good').count(), 0)
})

test('rules show their version, and fold away digests and instruction counts', async () => {
  await setUp('edits', { edited: {} })
  const plugin = { name: 'jq', version: '1.2.0', config: { expression: '.' } }
  await api('PUT', 'topics/edits/subscriptions/to-edited', { to: { queue: 'edited' }, plugin })
  await publish('edits', 1)

  await go('topics/edits?tab=events&event=1')
  await shows(/^Version \d+$/)
  assert.ok(await page.getByText(/\d instructions/).isHidden())
  await page.getByText('Details').click()
  await shows(/\d instructions/)
})

test('an event is resent from its timeline, by those who have the right', async () => {
  await setUp('invoices', { print: {}, ledger: {} })
  const ids = await publish('invoices', 3)
  await consume('print', 3)
  await consume('ledger', 3)

  // On a phone, the timeline is a dialog itself.
  await page.setViewportSize({ width: 390, height: 900 })
  await go('topics/invoices?tab=events&event=2')
  await button('Resend', timeline('print')).click()
  await shows('A resend would send 1 of 1 selected message.')
  await assertPresentable('resend-event')
  assert.equal(await ready('print'), 0)
  await button('Resend 1 message').click()
  await shows('Sent 1 of 1 selected message.')
  await button('Close', dialog()).click()
  await shows('Resent', timeline('print'))
  await shows('Still in print', timeline('print'))
  assert.deepEqual(idsOf(await consume('print', 1)), [ids[1]])
  assert.deepEqual([await ready('print'), await ready('ledger')], [0, 0])

  await go('access?tab=audit')
  await shows('Resent')

  const denial = { effect: 'deny', actions: ['queue:redrive'], resources: ['queue/print'] }
  await api('PUT', 'policies/not-print', { statements: [denial] })
  await asUser('bo', ['administrator', 'not-print'], { locale: 'zh-CN' }, async () => {
    const refused = page.waitForResponse((response) => response.url().endsWith('/print/resend'))
    await go('topics/invoices?tab=events&event=2')
    assert.equal((await refused).status(), 403)
    await button('重发', page.getByRole('region', { name: 'ledger 中的时间线' })).waitFor()
    assert.equal(await button('重发').count(), 1)
    await assertPresentable('timeline-zh')
  })
})

test('the messages that a consumer acknowledged in a period are resent', async () => {
  await setUp('signups', { mail: {} })
  await publish('signups', 12)
  await consume('mail', 3)
  const from = await nextSecond()
  const lost = idsOf(await consume('mail', 5))
  const to = await nextSecond()
  await consume('mail', 2)

  await go('queues/mail')
  await button('Resend').click()
  assert.ok(await button('Resend', dialog()).isDisabled())
  await field('Before').fill(to)
  await shows('A resend would send 10 of 12 selected messages.')
  await shows('Not sent, because they still wait or a consumer has them: 2')
  await assertPresentable('resend-selection')

  await consume('mail', 2)
  await dialog().getByLabel('Select by').selectOption('acked')
  await field('From').fill(from)
  await shows('A resend would send 5 of 5 selected messages.')
  await button('Resend 5 messages').click()
  await shows('Sent 5 of 5 selected messages.')
  assert.deepEqual(idsOf(await consume('mail', 5)).sort(), lost.sort())
  assert.equal(await ready('mail'), 0)
})

test('a filter selects what to resend, with new IDs, and a bad period is refused', async () => {
  await setUp('refunds', { payout: {} })
  const ids = await publish('refunds', 3)
  await consume('payout', 3)

  await go('queues/payout')
  await button('Resend').click()
  await field('From').fill('2020-01-02T00:00')
  await field('Before').fill('2020-01-01T00:00')
  await dialog().getByRole('alert').waitFor()
  await field('From').fill('')
  await shows('The queue got no retained event that matches.')
  await field('Before').fill('')

  await field('Equals').fill(ids[0])
  await dialog().getByLabel('Assign new IDs').check()
  await button('Resend 1 message').click()
  await shows('Sent 1 of 1 selected message.')
  assert.ok(!ids.includes(idsOf(await consume('payout', 1))[0]))
  assert.equal(await ready('payout'), 0)
})

test('a period that the topic no longer retains is reported as missing', async () => {
  await setUp('clicks', { stats: {} })
  await publish('clicks', 4)
  await consume('stats', 4)
  await api('PUT', 'topics/clicks', { retention_bytes: 0 })
  while ((await api('GET', 'topics/clicks/events')).items.length > 0) await sleep(200)

  await go('queues/stats')
  await button('Resend').click()
  await field('From').fill('2020-01-01T00:00')
  await shows('Up to 4 messages missing: topic clicks retains no events.')
  assert.ok(await button('Resend', dialog()).isDisabled())
})

test('a stopped resend continues, also after a reload, and sends nothing twice', async () => {
  await setUp('alerts', { pager: {} })
  const ids = await publish('alerts', 9)
  await consume('pager', 9)

  // Each step sends three messages, and its response waits until the test has stopped the run.
  let step = gate()
  await page.route('**/resend', async (route) => {
    const body = route.request().postDataJSON()
    if (body.dry_run || !body.after) return route.continue()
    const response = await route.fetch({ postData: { ...body, limit: 3 } })
    await step.opened
    await route.fulfill({ response })
  })
  async function stopAfterStep() {
    const messages = await consume('pager', 3)
    await button('Stop').click()
    step.open()
    await button('Continue').waitFor()
    step = gate()
    return idsOf(messages)
  }

  await go('queues/pager')
  await button('Resend').click()
  await field('From').fill('2020-01-01T00:00')
  await button('Resend 9 messages').click()
  const arrived = await stopAfterStep()
  await button('Continue').click()
  arrived.push(...(await stopAfterStep()))
  await shows('Sent so far: 6 messages.')
  await assertPresentable('resend-stopped')

  step.open()
  await page.reload()
  await button('Resend').click()
  await shows('This resend is unfinished.')
  await shows('Not sent, because they were already resent: 6')
  await assertPresentable('resend-unfinished')
  await button('Resend 3 messages').click()
  await shows('Sent 3 of 9 selected messages.')
  arrived.push(...idsOf(await consume('pager', 3)))
  assert.deepEqual(arrived.sort(), ids.sort())
  assert.equal(await ready('pager'), 0)

  await button('Close', dialog()).click()
  await button('Resend').click()
  await shows('Enter a time or a filter')
})

test('the history of a queue is filtered and paged, and leads to the event', async () => {
  await api('PUT', 'queues/stock-dead', {})
  await setUp('moves', { stock: { dead_letter: { queue: 'stock-dead', max_receives: 3 } } })
  await publish('moves', 62)
  await consume('stock', 2, 'reject')
  await consume('stock', 55)
  const from = await nextSecond()
  await consume('stock', 5)
  const hasRows = (count) =>
    page.waitForFunction((rows) => document.querySelectorAll('tbody tr').length === rows, count)

  await go('queues/stock?tab=history')
  await shows('Complete since')
  await hasRows(50)
  await assertPresentable('list')
  await button('Next').click()
  await hasRows(12)
  await page.getByLabel('From', { exact: true }).fill(from)
  await hasRows(5)
  await page.getByLabel('From', { exact: true }).fill('')
  await page.getByLabel('Outcome').selectOption('dead_lettered')
  await hasRows(2)
  await page.getByRole('link', { name: 'event 1 of moves' }).click()
  await shows('Now a dead letter in stock-dead', timeline('stock'))
})

test('a time is typed digit by digit, also in a zone that once had an odd offset', async () => {
  await api('PUT', 'queues/typed', {})
  await asUser('cy', ['administrator'], { timezoneId: 'Asia/Shanghai' }, async () => {
    await go('queues/typed?tab=history')
    const from = page.getByLabel('From', { exact: true })
    await from.fill('2020-03-04T08:00:30')
    await from.focus()
    await page.keyboard.type('05062021', { delay: 50 })
    assert.equal(await from.inputValue(), '2021-05-06T08:00:30')
    assert.ok(decodeURIComponent(page.url()).endsWith('from=2021-05-06T00:00:30.000Z'))
  })
})

test('the settings send `history` only while it is off', async () => {
  await api('PUT', 'queues/quiet', {})
  const history = () => page.getByRole('checkbox', { name: /^History/ })
  async function save() {
    const request = page.waitForRequest((one) => one.method() === 'PUT')
    await button('Save').click()
    await button('Save').waitFor({ state: 'detached' })
    return (await request).postDataJSON()
  }

  await go('queues/quiet?tab=settings')
  assert.ok(await history().isChecked())
  await history().uncheck()
  assert.equal((await save()).history, false)

  await go('queues/quiet?tab=history')
  await shows('This queue records no history.')
  await go('queues/quiet?tab=settings')
  await page.getByLabel('Visibility timeout').fill('45')
  assert.equal((await save()).history, false)
  await history().check()
  assert.ok(!('history' in (await save())))
})

test('kept messages are counted before they are resent, up to an end', async () => {
  await setUp('scans', { kept: { rewind_seconds: 600 } })
  const early = await publish('scans', 2)
  const until = await nextSecond()
  await publish('scans', 3)
  await consume('kept', 5)

  await go('queues/kept')
  await button('Resend kept').click()
  await shows('This would restore 5 messages.')
  await dialog().getByLabel('And before').fill(until)
  await shows('This would restore 2 messages.')
  await assertPresentable('kept')
  assert.equal(await ready('kept'), 0)
  await button('Resend 2 messages').click()
  await shows('Restored 2 messages')
  assert.deepEqual(idsOf(await consume('kept', 2)).sort(), early.sort())
  assert.equal(await ready('kept'), 0)
})
