// The pages of changes, with a change of two subscriptions. The tests build on each other.
import assert from 'node:assert/strict'
import { after, afterEach, before, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'

import { ask, close, open, server } from './browser.mjs'
import { runProject } from './project.mjs'

const file = (ledger, mail, rollout = '{}') => `project: shop
topics: {shop: {}}
queues: {ledger: {}, mail: {}}
subscriptions:
  shop/ledger: {filter: {match: {type: [${ledger}]}}, to: {queue: ledger}, rollout: ${rollout}}
  shop/mail: {filter: {match: {type: [${mail}]}}, jq: '{user}', to: {queue: mail}}
`
const QUEUES = { paid: 'ledger', signup: 'mail' }

/** The ids that belong in each queue. */
const expected = { ledger: [], mail: [] }
let tab, page

/** Publishes `count` events of each type. */
function publish(count) {
  const events = Object.entries(QUEUES).flatMap(([type, queue]) =>
    Array.from({ length: count }, () => {
      const id = `${type}-${expected[queue].length}`
      expected[queue].push(id)
      return { specversion: '1.0', id, source: '/', type, data: { user: id } }
    }),
  )
  const headers = { 'content-type': 'application/cloudevents-batch+json' }
  return ask('POST', '/v1/topics/shop/messages', events, headers)
}

async function underTraffic(work) {
  let isOn = true
  const traffic = async () => {
    while (isOn) await Promise.all([publish(2), sleep(100)])
  }
  await Promise.all([traffic(), work().finally(() => (isOn = false))])
}

async function drain(queue) {
  const ids = []
  for (;;) {
    const { messages } = await ask('POST', `/v1/queues/${queue}/receive`, { max: 100 })
    if (messages.length === 0) return ids
    ids.push(...messages.map((message) => message.event.data.user))
    const receipts = messages.map((message) => message.receipt)
    await ask('POST', `/v1/queues/${queue}/ack`, { receipts })
  }
}

const go = (hash) => page.goto(`${server}/console/#/${hash}`)
const button = (name, within = page) => within.getByRole('button', { name, exact: true })
const dialog = () => page.getByRole('dialog')
const shows = (text, within = page) => within.getByText(text).first().waitFor()
const row = (name) => page.getByRole('row', { name, exact: true }).waitFor()
const state = async () => (await ask('GET', '/v1/changes/2')).state

before(async () => {
  await runProject(file('paid', 'signup'), ['apply'])
  await publish(30)

  // Signups go to the wrong queue, and a typo loses the payments.
  const bad = file('signup', 'piad', '{mode: canary, share_percent: 50}')
  await runProject(bad, ['apply', '--accept', 'outage', '--wait', '0'], { exitCode: 4 })
  tab = await open()
  page = tab.page
})
afterEach(() => tab.assertClean())
after(close)

test('the overview leads to an open change, with its step, impact and difference', async () => {
  await go('')
  await page.getByRole('link', { name: 'Change 2 on trial at 50 % shop/ledger, shop/mail' }).click()
  await shows('rolls back above 1%')
  await row('ledger 30 30 +30 −30 0')
  await row('mail 30 0 0 −30 0')
  await row('No longer in any queue 30')
  await shows('"paid"', page.locator('.cm-deletedLine'))
  await shows('"piad"', page.locator('.cm-changedLine'))
  await tab.assertAccessible()
})

test('the topology marks paths, and shows rules with their versions', async () => {
  await go('topology')
  for (const width of [390, 1280]) {
    await page.setViewportSize({ width, height: 900 })
    await page.locator(width < 900 ? '.topics' : '.picture').waitFor()
    await page.getByLabel('shop/ledger to ledger gains 30 and loses 30').waitFor()
    await page.getByLabel('shop/mail to mail gains 0 and loses 30').waitFor()
    await shows('{user}')
    await shows('v1 → v2 · 50 %')
  }
})

test('a bad change is promoted, rolled back and redone under traffic', async () => {
  let comparisons = 0
  page.on('request', (request) => (comparisons += Number(request.url().endsWith('/impact'))))

  await underTraffic(async () => {
    await go('changes')
    await page.getByRole('link', { name: 'Change 2', exact: true }).click()
    await shows('Both routings ran')
    await button('Promote').click()
    await shows('the new routing of shop/ledger, shop/mail', dialog())
    assert.equal(await state(), 'running')
    await button('Promote', dialog()).click()
    await shows('Change 2 is promoted')
    // More events than one step of a redo takes.
    await publish(300)
    await go('')
    await page.getByRole('link', { name: 'mail Deliveries stopped at change 2' }).click()
    await shows('Both routings ran')

    await button('Roll back').click()
    await shows('the old routing of shop/ledger, shop/mail', dialog())
    assert.equal(await state(), 'promoted')
    await button('Roll back', dialog()).click()
    await shows('Change 2 is rolled back')

    await button('Redo events').click()
    await shows(/A redo would correct [1-9]/, dialog())
    const forecast = await dialog().getByRole('table').textContent()
    await tab.assertAccessible()

    // The first step is held back until the bar is there.
    const bar = dialog().getByRole('progressbar', { name: 'Redoing' }).waitFor()
    await page.route('**/redo', (route) => bar.then(() => route.continue()))
    await button('Redo', dialog()).click()
    await shows('The redo has corrected', dialog())
    assert.equal(await dialog().getByRole('table').textContent(), forecast)
  })

  for (const [queue, ids] of Object.entries(expected)) {
    assert.deepEqual((await drain(queue)).sort(), ids.toSorted(), queue)
  }
  assert.equal(comparisons, 2, 'one for each visit of the page')
})

test('an edit of one subscription starts beside an open change of its topic', async () => {
  for (const name of ['ledger', 'mail']) {
    await go(`topics/shop/${name}/change`)
    await page.getByLabel('Filter policy').fill('{"type": ["paid", "signup"]}')
    await button('Start rollout').click()
    await shows('It handles 10 % of the events')
  }
})
