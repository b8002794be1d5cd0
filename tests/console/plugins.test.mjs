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
const link = (name) => page.getByRole('link', { name, exact: true })
const events = () => page.getByRole('region', { name: 'Recent events' })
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

test('a new subscription shows the result of an expression on stored events', async () => {
  await go('topics/orders')
  await button('New subscription').click()
  await page.getByLabel('Add a plugin').selectOption('jq@1.1.0')
  await expression().fill('{id,\n total')
  await shows(/line 2, column \d+/)
  await expression().fill('select(.total > 100) | {id, note}')
  await shows(`{"id":${LARGE},"note":"<b>"}`, preview())
  await shows('No output: the event is dropped.', preview())
})

test('a later stage previews the outputs of the stage before it', async () => {
  await page.getByLabel('Add a plugin').selectOption('jq@1.1.0')
  // The new editor loads a moment later, so `last` could still find the first one.
  await page.getByLabel('jq expression').nth(1).fill('keys | set_attr("type"; "keys")')
  await shows('["id","note"]', preview())
  await shows('type: keys', preview())
  await tab.assertAccessible()
  await tab.assertFits(390)
  await page.setViewportSize({ width: 1280, height: 900 })
})

test('a first pipeline is previewed, deployed as a canary, promoted and rolled back', async () => {
  const expressions = ['select(.total > 100) | {id, note}', '.seen = true']
  await go('topics/orders/slim')
  await link('Edit').click()
  for (const [at, text] of expressions.entries()) {
    await page.getByLabel('Add a plugin').selectOption('jq@1.1.0')
    await page.getByLabel('jq expression').nth(at).fill(text)
  }
  await shows('no longer go to slim')
  await events()
    .getByRole('button', { name: /edited/ })
    .click()
  await shows('"seen"', events())
  await shows(LARGE, events().getByLabel('Output for event 1'))
  assert.equal(await page.locator('main .results b').count(), 0)
  await page.getByText('Other rollouts').click()
  await page.getByLabel('Canary at 10 %').check()
  await shows('Lost events: queue slim would lose 1 event')
  await button('Start canary').click()
  await button('Promote').click()
  await button('Promote', page.getByRole('dialog')).click()
  await shows('Version 2 handles all events since')
  const { plugins } = await ask('GET', SUBSCRIPTION)
  assert.deepEqual(
    plugins.map((one) => one.config.expression),
    expressions,
  )

  await button('Settings').click()
  await button('Save').click()
  await page.getByRole('dialog').waitFor({ state: 'detached' })
  assert.deepEqual((await ask('GET', SUBSCRIPTION)).plugins, plugins)

  await button('Roll back to this').click()
  await button('Run version 1').click()
  await shows('Version 2 was rolled back')
  const back = await ask('GET', SUBSCRIPTION)
  assert.ok(!back.plugin && !back.plugins, JSON.stringify(back))
})

test('an admission plugin is tried as a shadow, widened and stopped', async () => {
  const share = async () => (await ask('GET', '/v1/topics/orders')).admission_canary?.share_percent
  await go('topics/orders?tab=admission')
  await link('Edit').click()
  await page.getByLabel('Add a plugin').selectOption('attribute-filler@1.0.0')
  await page.getByLabel('Plugin configuration').fill('{"attributes": {"subject": "/id"}}')
  await shows('gain /subject')
  await page.getByText('Other rollouts').click()
  await page.getByLabel('Shadow: compare only').check()
  await button('Start shadow').click()
  await shows('It runs as a shadow')
  assert.equal(await share(), 0)
  await button('Widen to 10 %').click()
  await shows('It handles 10 % of the events')
  assert.equal(await share(), 10)
  await button('Stop').click()
  await shows('Version 1 will handle all events')
  await button('Stop', page.getByRole('dialog')).click()
  await shows('Version 2 was rolled back')
  assert.equal(await share(), undefined)
  await tab.assertClean()
})

test('without a verdict during an upgrade, the user chooses the rollout', async () => {
  await page.route('**/dry-run', (route) =>
    route.request().postDataJSON().review
      ? route.fulfill({ status: 409, json: { code: 'upgrade_first', detail: '' } })
      : route.continue(),
  )
  await go('topics/orders/slim/change?version=2')
  await shows('The impact is not checked')
  assert.ok(await button('Start rollout').isDisabled())
  await page.getByLabel('Canary at 10 %').check()
  await button('Start canary').click()
  await shows('It handles 10 % of the events')
  await tab.assertClean()
})
