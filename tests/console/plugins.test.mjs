// Shipped plugins, expressions, pipelines and admissions in the console. The tests build on each
// other, and use a broker of their own.
import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'

import { ask, close, open, server } from './browser.mjs'

const SUBSCRIPTION = '/v1/topics/orders/subscriptions/slim'
const LARGE = '9007199254740993'

let tab
let page

before(async () => {
  await ask('PUT', '/v1/topics/orders', {})
  await ask('PUT', '/v1/queues/slim', {})
  await ask('PUT', SUBSCRIPTION, { to: { queue: 'slim' } })
  await ask('POST', '/v1/topics/orders/messages', `{"id": ${LARGE}, "total": 250, "note": "<b>"}`)
  await ask('POST', '/v1/topics/orders/messages', { id: 2, total: 5 })
  // A development build compiles for longer than a page may take.
  for (const [path, config] of [
    ['jq/versions/1.1.0', { expression: '.' }],
    ['attribute-filler/versions/1.0.0', { attributes: { subject: '/id' } }],
  ]) {
    await ask('POST', `/v1/plugins/${path}/try`, { config, cases: [{ event: {} }] })
  }
  tab = await open()
  page = tab.page
})
after(close)

const go = (hash) => page.goto(`${server}/console/#/${hash}`)
const button = (name, within = page) => within.getByRole('button', { name, exact: true })
const shows = (text, within = page) => within.getByText(text).first().waitFor()
const panel = (name) => page.locator('section', { has: page.getByRole('heading', { name }) })
const expression = () => page.getByLabel('jq expression').last()
const preview = () => page.getByRole('status', { name: 'Preview' }).last()

test('shipped plugins are listed before their first use', async () => {
  await go('plugins')
  await shows('shipped', page.getByRole('row', { name: 'content-router' }))
  await go('plugins/content-router?tab=about')
  await shows('stored at first use')
  assert.equal(await button('Delete this version').count(), 0)
  assert.deepEqual((await ask('GET', '/v1/plugins')).items, [])
})

test('the editor shows the result of an expression on stored events', async () => {
  await go('topics/orders?tab=plugins')
  await button('Deploy a version', panel('orders / slim')).click()
  await page.getByLabel('Add a plugin').selectOption('jq@1.1.0')
  await expression().fill('{id,\n total')
  await shows(/line 2, column \d+/, preview())
  await expression().fill('select(.total > 100) | {id, note}')
  await shows(`{"id":${LARGE},"note":"<b>"}`, preview())
  await shows('No output: the event is dropped.', preview())
})

test('a later stage previews the outputs of the stage before it', async () => {
  await page.getByLabel('Add a plugin').selectOption('jq@1.1.0')
  await expression().fill('keys | set_attr("type"; "keys")')
  await shows('["id","note"]', preview())
  await shows('type: keys', preview())
  await tab.assertAccessible()
  await tab.assertFits(390)
  await page.setViewportSize({ width: 1280, height: 900 })
})

test('a first pipeline is compared, deployed as a canary, promoted and rolled back', async () => {
  await button('Compare').click()
  await shows('slim → nowhere')
  await page.getByLabel('10 % canary').check()
  await button('Start canary').click()
  await button('Promote to all events').waitFor()
  // The editor below is requested before the list of subscriptions shows the promotion.
  let release
  const released = new Promise((resolve) => (release = resolve))
  await page.route(/\/subscriptions\?/, (route) => released.then(() => route.continue()))
  await button('Promote to all events').click()
  await shows('The canary now handles all events')
  const { plugins } = await ask('GET', SUBSCRIPTION)
  assert.deepEqual(
    plugins.map((one) => one.config.expression),
    ['select(.total > 100) | {id, note}', 'keys | set_attr("type"; "keys")'],
  )

  await go('topics/orders?subscription=slim')
  await button('New subscription').waitFor()
  release()
  await shows('["id","note"]', preview())
  await button('Save').click()
  await page.getByRole('dialog').waitFor({ state: 'detached' })
  assert.deepEqual((await ask('GET', SUBSCRIPTION)).plugins, plugins)

  await go('topics/orders?tab=plugins')
  await panel('orders / slim').getByText('History').click()
  await button('Roll back').nth(1).click()
  await shows('Rolled back to the previous version')
  const back = await ask('GET', SUBSCRIPTION)
  assert.ok(!back.plugin && !back.plugins, JSON.stringify(back))
})

test('an admission plugin is tried as a shadow, and stopped', async () => {
  await button('Deploy a version', panel('orders (admission)')).click()
  await page.getByLabel('Add a plugin').selectOption('attribute-filler@1.0.0')
  await page.getByLabel('Plugin configuration').fill('{"attributes": {"subject": "/id"}}')
  await page.getByLabel('shadow: compare only').check()
  await button('Start shadow').click()
  await button('Stop canary').waitFor()
  assert.equal((await ask('GET', '/v1/topics/orders')).admission_canary.share_percent, 0)
  await button('Stop canary').click()
  await button('Deploy a version', panel('orders (admission)')).waitFor()
  assert.equal((await ask('GET', '/v1/topics/orders')).admission_canary, undefined)
  await tab.assertClean()
})
