// Finding and repairing failures: push attempts, dead letters and searches.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { connect } from 'node:net'
import { after, afterEach, before, test } from 'node:test'

import { ask, close, open, server } from './browser.mjs'

const MARKUP = '<img src=x onerror="alert(1)">'
const REASONS = ['ledger answered 500', 'VAT number is missing', MARKUP]
// No timeout, so that the idle connection below stays open.
const endpoint = createServer({ requestTimeout: 0 }, (_, response) =>
  response.writeHead(503).end(MARKUP),
)
let tab, page, socket

const button = (name, within = page) => within.getByRole('button', { name, exact: true })
const shows = (text) => page.getByText(text).first().waitFor()
const group = (name) => page.getByRole('group', { name })
const ready = async (queue) => (await ask('GET', `/v1/queues/${queue}`)).counters.ready
const clicks = () => page.evaluate(() => window.clicks)

/** Loads a page afresh, which resets the count of clicks. */
async function go(hash) {
  await page.goto('about:blank')
  await page.goto(`${server}/console/#/${hash}`)
}

/** Edits the broker's responses, for states that are slow or impossible to set up. */
const edit = (url, change) =>
  page.route(url, async (route) => {
    const json = await (await route.fetch()).json()
    change(json)
    await route.fulfill({ json })
  })

async function assertPresentable() {
  assert.equal(await page.locator('main img').count(), 0)
  await tab.assertAccessible()
  for (const width of [390, 1280]) await tab.assertFits(width)
}

function send(path, length) {
  const events = Array.from({ length }, (_, at) => ({
    specversion: '1.0',
    id: `ord-${at + 1}`,
    source: '/shop',
    type: 'order.placed',
    subject: `customer-${at % 10}`,
    data: { total: at },
  }))
  return ask('POST', `/v1/${path}/messages`, events, {
    'content-type': 'application/cloudevents-batch+json',
  })
}

async function createQueues(name) {
  await ask('PUT', `/v1/queues/${name}-dead`, {})
  await ask('PUT', `/v1/queues/${name}`, {
    dead_letter: { queue: `${name}-dead`, max_receives: 3 },
  })
}

async function reject(queue, max, reason) {
  const { messages } = await ask('POST', `/v1/queues/${queue}/receive`, { max })
  assert.equal(messages.length, max)
  await ask('POST', `/v1/queues/${queue}/reject`, {
    receipts: messages.map((one) => one.receipt),
    reason,
  })
}

async function addLetters(queue, count, reason) {
  await send(`queues/${queue}`, count)
  await reject(queue, count, reason)
}

async function search(label, value) {
  await page.getByLabel(label).fill(value)
  await button('Search').click()
}

before(async () => {
  await once(endpoint.listen(0, '127.0.0.1'), 'listening')
  // The local port of an open connection refuses connections, and is not assigned to anyone else.
  socket = connect({ host: '127.0.0.1', port: endpoint.address().port, localAddress: '127.0.0.1' })
  await once(socket, 'connect')
  for (const [name, port] of Object.entries({ hook: socket.localPort, busy: socket.remotePort })) {
    await ask('PUT', `/v1/queues/${name}`, {
      push: { url: `http://127.0.0.1:${port}/` },
      retry_seconds: [1],
    })
    await send(`queues/${name}`, 10)
  }
  await createQueues('billing')
  await ask('PUT', '/v1/topics/orders', {})
  await ask('PUT', '/v1/topics/orders/subscriptions/bill', { to: { queue: 'billing' } })
  await send('topics/orders', 1_000)
  for (const [at, count] of [500, 300, 200].entries()) await reject('billing', count, REASONS[at])

  tab = await open({ timezoneId: 'Asia/Shanghai' })
  page = tab.page
  await page.addInitScript(() => {
    window.clicks = 0
    addEventListener('click', () => (window.clicks += 1), true)
  })
})
afterEach(async () => {
  await page.unrouteAll({ behavior: 'ignoreErrors' })
  await tab.assertClean()
})
after(async () => {
  socket.destroy()
  endpoint.close().closeAllConnections()
  await close()
})

test('one of three reasons among 1,000 dead letters is redriven in three clicks', async () => {
  await go('')
  await page.getByRole('link', { name: /billing-dead 1,000 dead letters/ }).click()
  await group(MARKUP).waitFor()
  await assertPresentable()
  await button('Retry', group(REASONS[0])).click()
  await shows('500 dead letters · 1,000 scanned')
  // This letter arrives after the count, so it stays.
  await addLetters('billing', 1, REASONS[0])
  await button('Retry 500 dead letters').click()
  await shows('Moved 500 of 500 dead letters')
  assert.equal(await clicks(), 3)
  assert.deepEqual([await ready('billing'), await ready('billing-dead')], [500, 501])
})

test('a failing message comes with the command that shows it', async () => {
  await createQueues('tax')
  await addLetters('tax', 2, 'refused')
  const receive = () => ask('POST', '/v1/queues/tax-dead/receive', { visibility_seconds: 3_600 })
  await receive()
  for (let count = 0; count < 5; count += 1) {
    const receipts = (await receive()).messages.map((one) => one.receipt)
    await ask('POST', '/v1/queues/tax-dead/nack', { receipts, delay_seconds: 0 })
  }
  await go('queues/tax-dead')
  const card = page.locator('.card', { hasText: 'received 5 times and never acknowledged' })
  const command = await button('Copy peek command', card).getAttribute('title')
  assert.equal(command, 'millrace queue peek tax-dead --after 1 --limit 1')
  // The message is already a dead letter, so advising a dead-letter queue would not help.
  assert.doesNotMatch(await card.innerText(), /dead-letter queue/)
})

test('an event is followed to its dead letter, which is sent back to its source', async () => {
  await go('topics/orders?tab=events&event=600')
  await shows(`rejected by the consumer: ${REASONS[1]}`)
  assert.equal(await page.locator('main aside .good').count(), 0)
  await page.getByRole('link', { name: 'a dead letter in billing-dead' }).click()
  await button('Retry', page.locator('main aside')).click()
  await button('Retry 1 dead letter').click()
  await shows('Moved 1 of 1')
  await page.goBack()
  await shows(/now message \d+ in billing$/)

  await edit('**/events/600?*', ({ subscriptions, timelines }) => {
    Object.assign(subscriptions[0].to[0], { found: undefined, search_incomplete: true })
    timelines[0].steps.splice(-1, 1, { step: 'unknown' })
  })
  await button('Refresh').click()
  await shows('The search was incomplete')
  assert.equal(await page.locator('main aside .good').count(), 0)
})

test('a selection and the matches of a search are repaired, and skips are reported', async () => {
  await createQueues('mail')
  await addLetters('mail', 20, 'bounced')
  await addLetters('mail', 10, 'blocked')
  await ask('POST', '/v1/queues/mail-dead/receive', { max: 1, visibility_seconds: 3_600 })
  await go('queues/mail-dead')
  await group('bounced').waitFor()
  for (const at of [1, 2]) await page.getByLabel(`Select message ${at}`, { exact: true }).check()
  await button('Retry selected').click()
  await button('Retry 2 dead letters').click()
  await shows('1 skipped')
  await button('Close').click()

  await search('Equals', 'customer-5')
  await shows('3 matches')
  await button('bounced').click()
  await shows('2 matches')
  await button('Delete all matches').click()
  assert.ok(await button('Delete 2 dead letters').isDisabled())
  await page.getByLabel('Type mail-dead to confirm').fill('mail-dead')
  await button('Delete 2 dead letters').click()
  await shows('No matching messages')
  await button('Retry').first().click()
  await shows('This moves the 26 messages now ready')
})

test('thousands of distinct reasons add up, and their repair stops and continues', async () => {
  await createQueues('sync')
  const dead_at = new Date().toISOString()
  for (const first of [1, 701, 1_401]) {
    const items = Array.from({ length: 700 }, (_, at) => first + at).map((sequence) => ({
      sequence,
      event: { specversion: '1.0', id: `${sequence}`, source: '/shop', type: 'row' },
      dead_letter: {
        queue: 'sync',
        sequence,
        reason: 'rejected',
        detail: `bad row ${sequence}`,
        receives: 1,
        dead_at,
      },
    }))
    await ask('POST', '/v1/queues/sync-dead/import', { origin: 'test', items })
  }
  await go('queues/sync-dead')
  await shows('2,100 dead letters · 2,100 scanned')
  assert.equal(await group('bad row').count(), 5)
  const stop = (route) =>
    button('Stop')
      .click()
      .then(() => route.continue())
  await page.route('**/dead-letters/redrive', stop, { times: 1 })
  await button('Retry', group('sync · rejected')).click()
  await button('Retry 2,100 dead letters').click()
  await button('Continue').waitFor()
  assert.ok((await ready('sync')) <= 1_000)
  await button('Continue').click()
  await shows('Moved 2,100 of 2,100')
  assert.equal(await ready('sync'), 2_100)
})

test('a search stops, continues, and marks its results when the inputs change', async () => {
  await go('topics/orders?tab=events')
  let isHeld = false
  await page.route('**/search', (route) => isHeld || route.continue())
  await search('Equals', 'customer-9')
  await shows('50 matches so far · 500 scanned, about 500 left')
  isHeld = true
  await button('Continue').click()
  await button('Stop').click()
  isHeld = false
  await button('Continue').click()
  await shows('100 matches · 1,000 scanned')
  await page.getByRole('cell', { name: 'ord-1000' }).waitFor()
  await page.getByLabel('Equals').fill('customer-8')
  await shows('The inputs have changed')
  assert.equal(await page.locator('[inert] table').count(), 1)
  await button('Clear').click()
  await button('Older').waitFor()
})

test('a search uses local times and exact numbers, and survives a reload', async () => {
  for (const last of [2, 3])
    await ask('POST', '/v1/topics/orders/messages', `{"n":900719925474099${last}}`)
  await go('topics/orders?tab=events')
  await page.getByLabel('Match on').selectOption('data')
  await search('Filter policy', '{"n":[{"nearly":1}]}')
  await shows('invalid_filter')
  await page.getByLabel('Arrived from').fill('2020-01-01T08:00')
  await search('Filter policy', '{"n":[9007199254740993]}')
  assert.match(decodeURIComponent(page.url()), /from=2020-01-01T00:00:00/)
  await page.reload()
  await shows('1 match ·')
  await shows('{"n":9007199254740993}')
  await search('Arrived before', '2020-01-02T08:00')
  await shows('No retained event matches')
})

test('the overview names the cause of a dead webhook, one click from its attempts', async () => {
  await go('')
  await page.getByRole('link', { name: /^hook Push is failing: .*refused/ }).click()
  await page
    .getByRole('cell', { name: /refused/ })
    .first()
    .waitFor()
  await shows(/Push is failing: .*refused/)
  await shows('Failing since')
  assert.equal(await clicks(), 1)
})

test('a push queue shows responses, missing nodes, and findings in its own terms', async () => {
  await edit('**/attempts', (json) => (json.missing_nodes = [3]))
  await edit('**/diagnosis', ({ findings }) => {
    findings.length = 0
    for (const code of ['push_retries', 'poison', 'receivers_slower', 'newer']) {
      findings.push({ code, severity: 'warn', text: `Text of ${code}`, evidence: {} })
    }
  })
  await go('queues/busy')
  await shows(`HTTP 503 ${MARKUP}`)
  await shows('no response from node 3')
  await shows('Text of newer')
  assert.doesNotMatch(
    (await page.locator('.card').allTextContents()).join(),
    /lease|consumer|receive/i,
  )
  await assertPresentable()
})

test('a halted group is shown as an error', async () => {
  await edit('**/v1/cluster', ({ groups }) => (groups[0].halted = 'Entry 7 cannot be applied'))
  const halted = { kind: 'group', name: '0', code: 'group_halted', severity: 'bad', evidence: {} }
  await edit('**/v1/diagnosis', ({ findings }) => findings.unshift(halted))
  await go('')
  await page.getByRole('link', { name: 'Group 0 has halted on node 1' }).click()
  await page.getByRole('alert').getByText('Entry 7 cannot be applied').waitFor()
})
