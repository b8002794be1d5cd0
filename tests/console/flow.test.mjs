// Pausing queues and limiting their leases. The tests build on each other.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { after, afterEach, before, test } from 'node:test'

import { ask, close, open, server } from './browser.mjs'

const endpoint = createServer((_, response) => response.end())
const LIMITS = ['Lease limit', 'Lease limit per key']
let tab, page

const go = (hash) => page.goto(`${server}/console/#/${hash}`)
const click = (name) => page.getByRole('button', { name, exact: true }).click()
const shows = (text) => page.getByText(text).first().waitFor()
const field = (label) => page.locator('label', { has: page.getByText(label, { exact: true }) })
const tag = () => page.locator('main header .tag', { hasText: 'paused' })
const stored = (name) => ask('GET', `/v1/queues/${name}`)
const receive = async () => (await ask('POST', '/v1/queues/jobs/receive', { max: 10 })).messages

async function edit(values) {
  await go('queues/jobs?tab=settings')
  for (const [label, value] of Object.entries(values)) {
    await field(label).locator('input').fill(value)
  }
  await click('Save')
  await page.getByText('Unsaved changes').waitFor({ state: 'hidden' })
}

before(async () => {
  await once(endpoint.listen(0, '127.0.0.1'), 'listening')
  const url = `http://127.0.0.1:${endpoint.address().port}/`
  await ask('PUT', '/v1/queues/hook', { push: { url, headers: { 'x-key': 'secret' } } })
  await ask('PUT', '/v1/queues/jobs', { kind: 'fair', visibility_seconds: 3600 })
  await ask('PUT', '/v1/queues/plain', {})
  await ask('PUT', '/v1/queues/wide', { partitions: 2 })
  for (let job = 0; job < 5; job++) await ask('POST', '/v1/queues/jobs/messages', { job })
  tab = await open()
  page = tab.page
})
afterEach(() => tab.assertClean())
after(async () => {
  endpoint.close().closeAllConnections()
  await close()
})

test('a paused queue says so on its page and in the list, and delivers nothing', async () => {
  await go('queues/jobs')
  await click('Pause')
  await tag().waitFor()
  await shows('Delivery is paused')
  await shows('5 messages waiting')
  assert.deepEqual(await receive(), [])
  await tab.assertAccessible()
  await tab.assertFits(390)
  await tab.assertFits(1280)

  await go('queues')
  await page.getByRole('row', { name: 'jobs' }).getByText('paused', { exact: true }).waitFor()
  assert.equal(await page.locator('tbody').getByText('paused').count(), 1)
})

test('another edit keeps the pause and the limits, and so does resuming', async () => {
  const flow = async () => {
    const queue = await stored('jobs')
    return [!!queue.paused, queue.max_leased, queue.max_leased_per_key, queue.ttl_seconds]
  }
  await edit({ 'Lease limit': '3', 'Lease limit per key': '2' })
  await page.reload()
  await edit({ 'Time to live': '7200' })
  assert.deepEqual(await flow(), [true, 3, 2, 7200])
  await click('Resume')
  await tag().waitFor({ state: 'hidden' })
  assert.deepEqual(await flow(), [false, 3, 2, 7200])
})

test('the page names the limit that holds messages back', async () => {
  assert.equal((await receive()).length, 2)
  await go('queues/jobs')
  await shows('Keys are at their lease limit')
  await shows('limit: 3')
  await edit({ 'Lease limit': '2' })
  await shows('The queue is at its lease limit')
})

test('the form offers only the settings that a queue can have', async () => {
  const offered = { jobs: LIMITS, plain: ['Lease limit'], wide: [], hook: [] }
  for (const [name, limits] of Object.entries(offered)) {
    await go(`queues/${name}?tab=settings`)
    await page.getByRole('heading', { name, exact: true }).waitFor()
    await field('Paused').waitFor()
    for (const label of LIMITS) {
      assert.equal(await field(label).count(), Number(limits.includes(label)), `${name}: ${label}`)
    }
  }
})

test('a push queue is paused by its own setting, and keeps its headers', async () => {
  await go('queues/hook')
  await click('Pause')
  await tag().waitFor()
  const { paused, push } = await stored('hook')
  assert.deepEqual([!!paused, push.paused], [false, true])
  const pushed = once(endpoint, 'request')
  await ask('POST', '/v1/queues/hook/messages', {})
  await shows('Push is paused')
  await click('Resume')
  await tag().waitFor({ state: 'hidden' })
  const [request] = await pushed
  assert.equal(request.headers['x-key'], 'secret')
})
