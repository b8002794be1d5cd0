// Queues that feed topics, as relays or with replies. The tests build on each other.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { after, afterEach, before, test } from 'node:test'

import { ask, close, open, server } from './browser.mjs'

const endpoint = createServer((_, response) => response.end())
let tab, page, url

const go = (hash) => page.goto(`${server}/console/#/${hash}`)
const click = (name) => page.getByRole('button', { name, exact: true }).click()
const shows = (text) => page.getByText(text, { exact: true }).first().waitFor()
const field = (label) => page.locator('label', { has: page.getByText(label, { exact: true }) })
const linkTo = (path) => page.locator(`main a[href$="#/${path}"]`)
const stored = (name) => ask('GET', `/v1/queues/${name}`)

async function edit(name, values) {
  await go(`queues/${name}?tab=settings`)
  await page.getByRole('heading', { name, exact: true }).waitFor()
  for (const [label, value] of Object.entries(values)) {
    await field(label).locator('input').fill(value)
  }
  await click('Save')
  await page.getByText('Unsaved changes').waitFor({ state: 'hidden' })
  return (await stored(name)).push
}

before(async () => {
  await once(endpoint.listen(0, '127.0.0.1'), 'listening')
  url = `http://127.0.0.1:${endpoint.address().port}/`
  for (const topic of ['payments', 'refunds', 'scored']) await ask('PUT', `/v1/topics/${topic}`, {})
  await ask('PUT', '/v1/queues/score', { push: { url, reply: { topic: 'scored' } } })
  await ask('PUT', '/v1/queues/copy', { push: { topic: 'scored', max_per_second: 50 } })
  await ask('PUT', '/v1/queues/manual', { push: { topic: 'scored' } })
  await ask('PUT', '/v1/queues/review', {})
  const routes = { payments: 'score', refunds: 'copy', scored: 'review' }
  for (const [topic, queue] of Object.entries(routes)) {
    await ask('PUT', `/v1/topics/${topic}/subscriptions/all`, { to: { queue } })
  }
  tab = await open()
  page = tab.page
})
afterEach(() => tab.assertClean())
after(async () => {
  endpoint.close().closeAllConnections()
  await close()
})

test('the topology leads from queues to the topic that they feed', async () => {
  await go('topology')
  await shows('reply')
  const labels = await page.locator('.picture .rate').allInnerTexts()
  assert.deepEqual(labels.sort(), ['relay', 'relay', 'reply'])
  const left = async (path) => (await linkTo(path).boundingBox()).x
  for (const queue of ['score', 'copy', 'manual']) {
    assert.ok((await left(`queues/${queue}`)) < (await left('topics/scored')), queue)
  }

  await go('topology?topic=payments')
  await linkTo('topics/refunds').waitFor({ state: 'hidden' })
  await linkTo('queues/review').waitFor()

  await go('topology?as=list')
  await shows('Fed by queues')
  await linkTo('queues/manual').waitFor()
  await tab.assertAccessible()
})

test('a queue and the topic that it feeds link to each other', async () => {
  await ask('POST', '/v1/queues/copy/messages', {})
  await go('queues/copy')
  await shows('Published')
  await linkTo('topics/scored').click()
  await shows('Fed by queues')
  await tab.assertAccessible()
  await tab.assertFits(390)
  await tab.assertFits(1280)

  await linkTo('queues/score').click()
  await shows(url)
  await go('queues/score?tab=ways')
  await page.locator('section', { hasText: 'Destination' }).getByText('scored').waitFor()
})

test('a relay offers no request settings, and survives a pause and other edits', async () => {
  await go('queues/copy')
  await click('Pause')
  await shows('paused')
  await page.reload()
  const push = await edit('copy', { 'Time to live': '7200' })
  assert.deepEqual([push.topic, push.max_per_second, push.paused], ['scored', 50, true])
  for (const label of ['Format', 'Reply topic', 'Token URL']) {
    assert.equal(await field(label).count(), 0, label)
  }
})

test('the form sets and removes relays and replies', async () => {
  assert.equal(await edit('copy', { 'Relay topic': '' }), undefined)
  assert.equal((await edit('copy', { 'Relay topic': 'payments' })).topic, 'payments')

  const called = await edit('copy', { 'Relay topic': '', Endpoint: url, 'Reply topic': 'scored' })
  assert.deepEqual([called.topic, called.url, called.reply], [undefined, url, { topic: 'scored' }])
  const plain = await edit('copy', { 'Reply topic': '' })
  assert.deepEqual([plain.url, plain.reply], [url, undefined])
  const relay = await edit('copy', { Endpoint: '', 'Relay topic': 'scored' })
  assert.deepEqual([relay.url, relay.topic], ['', 'scored'])
})

test('the form explains a cycle', async () => {
  await go('queues/review?tab=settings')
  await page.getByRole('heading', { name: 'review', exact: true }).waitFor()
  await field('Relay topic').locator('input').fill('payments')
  await click('Save')
  await page.getByText('topic_cycle').waitFor()
})
