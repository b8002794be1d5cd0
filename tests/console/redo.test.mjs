// The redo: its preview, its options and its counts. Each test has a topic and queues of its own.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { after, afterEach, before, test } from 'node:test'

import { ask, close, open, server } from './browser.mjs'

const operator = readFileSync(process.env.MILLRACE_OPERATOR_TOKENS, 'utf8').trim()
const api = (method, path, body, headers) =>
  ask(method, `/v1/${path}`, body, { authorization: `Bearer ${operator}`, ...headers })

let tab, page
let published = 0
/** The bodies of the first steps that the page has requested since the dialog opened. */
let requests = []

const go = (hash) => page.goto(`${server}/console/#/${hash}`)
const button = (name, within = page) => within.getByRole('button', { name, exact: true })
const dialog = () => page.getByRole('dialog')
const shows = (text, within = dialog()) => within.getByText(text).first().waitFor()
const row = (name, within = dialog()) => within.getByRole('row', { name, exact: true }).waitFor()
const option = (name) => dialog().getByLabel(name)
const optionCount = () => dialog().locator('input').count()
const ready = async (queue) => (await api('GET', `queues/${queue}`)).counters.ready
const readyIn = (...queues) => Promise.all(queues.map(ready))
const jq = (expression) => ({ name: 'jq', version: '1.2.0', config: { expression } })

async function signIn(token, options) {
  tab = await open(options)
  page = tab.page
  page.on('request', (request) => {
    if (request.method() !== 'POST' || !/\/redo(\/steps)?$/.test(request.url())) return
    if (!request.postDataJSON().after) requests.push(request.postDataJSON())
  })
  await page.goto(`${server}/console/`)
  await page.locator('input[type=password]').fill(token)
  await page.keyboard.press('Enter')
  await page.locator('input[type=password]').waitFor({ state: 'detached' })
}

/** Runs `work` in another browser. */
async function asUser(token, options, work) {
  const usual = tab
  await signIn(token, options)
  try {
    await work()
    await tab.assertClean()
  } finally {
    await page.context().close()
    tab = usual
    page = tab.page
  }
}

function publish(topic, count, attributes = {}) {
  const event = () => {
    const id = `e${published++}`
    return { specversion: '1.0', id, source: '/', type: 'paid', data: { user: id }, ...attributes }
  }
  const headers = { 'content-type': 'application/cloudevents-batch+json' }
  return api('POST', `topics/${topic}/messages`, Array.from({ length: count }, event), headers)
}

async function consume(queue, max) {
  const { messages } = await api('POST', `queues/${queue}/receive`, { max })
  await api('POST', `queues/${queue}/ack`, { receipts: messages.map((one) => one.receipt) })
  return messages
}

/** Makes a topic whose subscription `route` feeds the queue TOPIC-right, and TOPIC-wrong. */
async function setUp(topic, right = {}, topicConfig = {}) {
  await api('PUT', `topics/${topic}`, topicConfig)
  await api('PUT', `queues/${topic}-right`, right)
  await api('PUT', `queues/${topic}-wrong`, {})
  await api('PUT', `topics/${topic}/subscriptions/route`, { to: { queue: `${topic}-right` } })
}

/** Switches subscriptions of a topic at once, and returns the number of the change. */
async function change(topic, configs) {
  const members = Object.entries(configs).map(([subscription, config]) => {
    return { topic, subscription, config }
  })
  return (await api('POST', 'changes', { members })).number
}

const reroute = (topic, queue) => change(topic, { route: { to: { queue: `${topic}-${queue}` } } })
const rollBack = (number) => api('POST', `changes/${number}/rollback`, {})

/** Sends `count` events to TOPIC-wrong, and returns the number of the rolled-back change. */
async function misroute(topic, count, attributes) {
  const number = await reroute(topic, 'wrong')
  await publish(topic, count, attributes)
  await rollBack(number)
  return number
}

async function openRedo(hash) {
  requests = []
  await go(hash)
  await button('Redo events').click()
}

/** Confirms, and checks that the request is that of the last dry run. Returns its options. */
async function confirm(result = 'The redo has corrected') {
  assert.ok(requests.every((request) => request.dry_run))
  const { dry_run, partial, ...options } = requests.at(-1)
  assert.deepEqual([dry_run, partial], [true, true])

  await button('Redo', dialog()).click()
  await shows(result)
  assert.deepEqual(requests.at(-1), { ...options, partial, dry_run: false })
  return options
}

before(async () => {
  // A development build compiles for longer than a page may take.
  const trial = { config: { expression: '.' }, cases: [{ event: {} }] }
  await api('POST', 'plugins/jq/versions/1.2.0/try', trial)

  await api('PUT', 'users/ann', { policies: ['administrator'] })
  await signIn((await api('POST', 'users/ann/keys', {})).token)
})
afterEach(async () => {
  await page.unrouteAll({ behavior: 'ignoreErrors' })
  await page.keyboard.press('Escape')
  await tab.assertClean()
})
after(close)

test('the preview shows what a redo would send, delete and leave, before it asks', async () => {
  await setUp('shop')
  await publish('shop', 5)
  const number = await misroute('shop', 12)
  await consume('shop-wrong', 2)

  await openRedo(`changes/${number}`)
  await shows('It would delete 10 messages')
  await row('Queue Sent Retracted Consumed Unreplaced')
  await row('shop-right 10 0 0 0')
  await row('shop-wrong 0 10 2 0')
  await shows('Consumers may process an event twice')
  assert.equal(await optionCount(), 1)
  await tab.assertAccessible()

  // An option withdraws the preview, and the confirmation, until its own dry run has ended.
  let release
  const released = new Promise((resolve) => (release = resolve))
  await page.route('**/redo', (route) => released.then(() => route.continue()))
  await option('Also correct messages that are gone').check()
  assert.ok(await button('Redo', dialog()).isDisabled())
  assert.equal(await dialog().getByRole('table').count(), 0)
  release()
  await row('shop-right 12 0 0 0')
  assert.deepEqual(await readyIn('shop-right', 'shop-wrong'), [5, 10])

  assert.deepEqual(await confirm(), { include_consumed: true })
  assert.deepEqual(await readyIn('shop-right', 'shop-wrong'), [17, 0])
})

test('the page of the change and the audit log show the counts of each queue', async () => {
  await setUp('books')
  const number = await misroute('books', 7)
  const redone = page.getByRole('region', { name: 'Redone' })
  await openRedo(`changes/${number}`)
  await row('books-wrong 0 7 0 0')
  assert.equal(await optionCount(), 0)
  assert.equal(await page.locator('#redone').count(), 0)
  await confirm()
  await page.keyboard.press('Escape')

  await row('books-right 7 0', redone)
  await row('books-wrong 0 7', redone)
  await shows(/The last: .* · ann/, redone)
  await tab.assertAccessible()

  await go('access?tab=audit')
  const record = page.getByRole('row').filter({ hasText: 'books-right: Sent 7 · Retracted 0' })
  await shows('books-wrong: Sent 0 · Retracted 7', record)
  await tab.assertAccessible()
  await tab.assertFits(390)
  await tab.assertFits(1280)
  await record.getByRole('link', { name: `Change ${number}` }).click()
  await redone.waitFor()
})

test('unreplaced messages are deleted only from the queue that the user ticks', async () => {
  await setUp('mail')
  await api('PUT', 'queues/mail-copy', {})
  const routes = (type) => {
    const filter = { match: { type: [type] } }
    return {
      wrong: { filter, to: { queue: 'mail-wrong' } },
      copy: { filter, to: { queue: 'mail-copy' } },
    }
  }
  await change('mail', routes('paid'))
  await publish('mail', 4)
  const number = await change('mail', routes('signup'))

  await openRedo(`changes/${number}`)
  await shows('It would delete nothing')
  await row('mail-copy 0 0 0 4')
  await row('mail-wrong 0 0 0 4')
  await shows('events with a wrong message that nothing would replace: 4')
  await shows('this cannot be undone')
  assert.ok(await button('Redo', dialog()).isDisabled())

  await option('Delete the unreplaced messages of mail-wrong').check()
  await shows('It would delete 4 messages')
  await row('mail-wrong 0 4 0 0')
  await row('mail-copy 0 0 0 4')
  assert.deepEqual(await confirm(), { destroy: ['queue/mail-wrong'] })
  assert.deepEqual(await readyIn('mail-right', 'mail-wrong', 'mail-copy'), [4, 0, 4])
})

test('a change that was edited since asks whether it was the mistake or the fix', async () => {
  await setUp('bank')
  await api('PUT', 'queues/bank-new', {})
  await publish('bank', 3)
  const number = await reroute('bank', 'wrong')
  await publish('bank', 8)
  await reroute('bank', 'new')

  await openRedo(`changes/${number}`)
  await shows('Repairs the events that it routed')
  assert.equal(await dialog().getByRole('radio', { checked: true }).count(), 0)
  assert.ok(await button('Redo', dialog()).isDisabled())
  await tab.assertAccessible()

  await option('It was the fix').check()
  await row('bank-right 0 3 0 0')
  await option('It was the mistake').check()
  await row('bank-wrong 0 8 0 0')
  assert.deepEqual(await confirm(), { role: 'mistake' })
  assert.deepEqual(await readyIn('bank-right', 'bank-wrong', 'bank-new'), [3, 0, 8])
})

test('events of another version are redone from the first of them, on request', async () => {
  await setUp('maps')
  await api('PUT', 'queues/maps-other', {})
  await reroute('maps', 'other')
  await publish('maps', 3)
  await reroute('maps', 'wrong')
  await publish('maps', 5)
  const number = await reroute('maps', 'right')
  const [first] = (await api('GET', 'topics/maps/events?limit=1')).items

  await openRedo(`changes/${number}`)
  await row('maps-right 5 0 0 0')
  await shows(/events that another version routed.*: 3/)
  await option('Redo every event since').check()
  await row('maps-right 8 0 0 0')
  assert.deepEqual(await confirm(), { from: { time: first.accepted_at } })
  assert.deepEqual(await readyIn('maps-right', 'maps-wrong', 'maps-other'), [8, 0, 0])
})

test('a change that only adds asks for a start, which can be typed', async () => {
  await setUp('news')
  await api('PUT', 'queues/news-added', {})
  await publish('news', 6)
  const number = await change('news', { added: { to: { queue: 'news-added' } } })

  await openRedo(`changes/${number}`)
  await shows('Choose the time of the first event')
  await option('Accepted from').fill('1999-01-01T00:00')
  await option('Accepted from').pressSequentially('03042020')
  await row('news-added 6 0 0 0')
  const start = await page.evaluate(() => new Date('2020-03-04T00:00').toJSON())
  assert.deepEqual(await confirm(), { from: { time: start } })
  assert.equal(await ready('news-added'), 6)
})

test('the corrected version of a rolled-back change points to its redo', async () => {
  await setUp('jobs')
  await api('PUT', 'queues/jobs-new', {})
  await publish('jobs', 2)
  const mistake = await misroute('jobs', 6)
  await reroute('jobs', 'new')

  // This page knows the change from the list, which does not say what it corrects.
  requests = []
  await go('topics/jobs/route')
  await button('Redo earlier events').click()
  await shows('This change corrects a rolled-back one')
  await row('jobs-new 8 0 0 0')
  await button(`Redo the events of change ${mistake}`).click()
  await row('jobs-new 6 0 0 0')
  await confirm()
  assert.deepEqual(await readyIn('jobs-right', 'jobs-wrong', 'jobs-new'), [2, 0, 6])
})

test('a redo says which full queue it waits for, and pauses between its steps', async () => {
  await setUp('tiny', { max_entries: 4 })
  const number = await misroute('tiny', 7)
  await openRedo(`changes/${number}`)
  await row('tiny-right 7 0 0 0')

  const times = []
  await page.route('**/redo', (route) => (times.push(Date.now()), route.continue()))
  await confirm(/queue "tiny-right" is full/)
  while (times.length < 4) await page.waitForResponse('**/redo')
  assert.ok(times[3] - times[1] >= 600, times.join())
  await shows('Corrected so far: 4 events')
  await shows(/Waiting for room in a queue: 3$/)

  await consume('tiny-right', 4)
  await shows('The redo has corrected 7 of 7 events')
  await row('tiny-right 7 0 0 0')
  assert.equal(
    await dialog()
      .getByText(/is full|Waiting for room/)
      .count(),
    0,
  )
})

test('the preview counts the events whose delay is unknown', async () => {
  await setUp('late')
  const number = await misroute('late', 3)
  // Only events from before format 7 have none on record.
  await page.route('**/redo', async (route) => {
    const step = await (await route.fetch()).json()
    await route.fulfill({ json: { ...step, unknown_delays: step.changed } })
  })

  await openRedo(`changes/${number}`)
  await shows('Sent without the publisher’s delay, if any, which was not recorded: 3')
})

test('a correction goes behind a long FIFO key only on request', async () => {
  await setUp('line', { kind: 'fifo' })
  const key = { partitionkey: 'one' }
  const number = await misroute('line', 1, key)
  for (let batch = 0; batch < 3; batch += 1) await publish('line', 340, key)

  await openRedo(`changes/${number}`)
  await shows('events whose correction would follow later messages of its key: 1')
  assert.ok(await button('Redo', dialog()).isDisabled())
  await option('Append corrections out of order').check()
  await row('line-right 1 0 0 0')
  assert.deepEqual(await confirm(), { append: true })
  assert.deepEqual(await readyIn('line-right', 'line-wrong'), [1021, 0])
})

test('an edited admission offers its two ways, one at a time', async () => {
  await setUp('masks', {}, { admission: { plugin: jq('.user += "a"') } })
  const number = await misroute('masks', 1)
  await api('PUT', 'topics/masks', { admission: { plugin: jq('.user += "b"') } })

  await openRedo(`changes/${number}`)
  await shows('makes pseudonyms of pseudonyms')
  await shows('delivers fields that only the admission in force removes')
  assert.ok(await button('Redo', dialog()).isDisabled())
  await option('Route the events as they are stored').check()
  await row('masks-right 1 0 0 0')
  await option('Run the admission in force').check()
  assert.ok(!(await option('Route the events as they are stored').isChecked()))
  await row('masks-right 1 0 0 0')
  assert.deepEqual(await confirm(), { admission: 'rerun' })
  assert.match((await consume('masks-right', 1))[0].event.data.user, /^e\d+ab$/)
})

test('an edit by hand is redone from where the replaced version began', async () => {
  const path = 'topics/hand/subscriptions/route'
  await setUp('hand')
  await publish('hand', 2)
  await api('PUT', path, { plugin: jq('{user}'), to: { queue: 'hand-wrong' } })
  await publish('hand', 5)
  await api('PUT', path, { plugin: jq('.'), to: { queue: 'hand-right' } })

  await openRedo('topics/hand/route')
  await shows('A redo would correct 5 of 5 events')
  await row('hand-wrong 0 5 0 0')
  await shows('millrace plugin redo --on hand/route')
  await confirm()
  assert.deepEqual(await readyIn('hand-right', 'hand-wrong'), [7, 0])
})

test('a plugin redo that runs on the broker is shown, and can be stopped', async () => {
  const path = 'topics/old/subscriptions/route'
  await setUp('old', { max_entries: 2 })
  await api('PUT', path, { plugin: jq('empty'), to: { queue: 'old-right' } })
  await publish('old', 5)
  await api('PUT', path, { plugin: jq('.'), to: { queue: 'old-right' } })
  await api('POST', `${path}/redo`, { from: { sequence: 1 } })

  await openRedo('topics/old/route')
  await shows('A plugin redo is running')
  await row('old-right 2 0 0')
  await button('Stop', dialog()).click()
  await shows('The plugin redo was stopped')
  assert.equal((await api('GET', `${path}/redo`)).state, 'cancelled')
  assert.deepEqual(requests, [])
})

test('a user corrects the subscriptions that are theirs, and reads why in Chinese', async () => {
  await setUp('team')
  for (const name of ['ours', 'theirs']) await api('PUT', `queues/team-${name}`, {})
  const routes = (type) => {
    const filter = { match: { type: [type] } }
    return {
      ours: { filter, to: { queue: 'team-ours' } },
      theirs: { filter, to: { queue: 'team-theirs' } },
    }
  }
  await change('team', routes('paid'))
  const number = await change('team', routes('piad'))
  await publish('team', 3)
  await rollBack(number)

  const denial = {
    effect: 'deny',
    actions: ['subscription:redrive'],
    resources: ['subscription/team/theirs'],
  }
  await api('PUT', 'policies/not-theirs', { statements: [denial] })
  await api('PUT', 'users/bo', { policies: ['administrator', 'not-theirs'] })
  const { token } = await api('POST', 'users/bo/keys', {})
  await asUser(token, { locale: 'zh-CN' }, async () => {
    await go(`changes/${number}`)
    await button('纠正事件').click()
    await row('team-ours 3 0 0 0')
    await shows(/你缺少 redrive 或 purge 权限的事件.*: 3/)
    await button('纠正', dialog()).click()
    await shows('已纠正 3 个')
  })
  assert.deepEqual(await readyIn('team-ours', 'team-theirs'), [3, 0])
})
