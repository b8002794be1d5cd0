// The console shows the broker's current state: whole charts, current previews and visible problems.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { after, afterEach, before, test } from 'node:test'

import { ask, close, open, server } from './browser.mjs'

const SUBSCRIPTIONS = '/v1/topics/orders/subscriptions'
const endpoint = createServer((_, response) => response.writeHead(500).end())
let tab, page

const publish = () => ask('POST', '/v1/topics/orders/messages', { region: 'eu' })
const go = (hash) => page.goto(`${server}/console/#/${hash}`)
const button = (name) => page.getByRole('button', { name, exact: true })
const link = (name) => page.getByRole('link', { name })
const shows = (text) => page.getByText(text).first().waitFor()
const hides = (text) => page.getByText(text).waitFor({ state: 'hidden' })

before(async () => {
  await once(endpoint.listen(0, '127.0.0.1'), 'listening')
  const url = `http://127.0.0.1:${endpoint.address().port}/`
  await ask('PUT', '/v1/queues/hook', { push: { url }, retry_seconds: [1] })
  await ask('PUT', '/v1/topics/orders', {})
  for (const name of ['eu', 'us']) await ask('PUT', `/v1/queues/${name}`, {})
  const config = { rules: [], default: ['eu'] }
  const to = { destinations: { eu: { queue: 'eu' }, us: { queue: 'us' } } }
  await ask('PUT', `${SUBSCRIPTIONS}/route`, {
    plugin: { name: 'content-router', version: '1.0.0', config },
    to,
  })
  await ask('PUT', `${SUBSCRIPTIONS}/notify`, { to: { queue: 'hook' } })
  await ask('PUT', `${SUBSCRIPTIONS}/held`, { to: { queue: 'us' }, paused: true })
  // The edges of these two must cross.
  for (const name of ['a', 'b']) await ask('PUT', `${SUBSCRIPTIONS}/${name}`, { to })
  await ask('PUT', '/v1/queues/small', { max_entries: 1 })
  await ask('PUT', `${SUBSCRIPTIONS}/late`, { run: 'from_events', to: { queue: 'small' } })
  await Promise.all(Array.from({ length: 20 }, publish))

  tab = await open()
  page = tab.page
})
afterEach(async () => {
  await page.unrouteAll({ behavior: 'ignoreErrors' })
  await tab.assertClean()
})
after(async () => {
  endpoint.close().closeAllConnections()
  await close()
})

test('results disappear when their input changes', async () => {
  const configure = () => page.getByLabel('Plugin configuration').fill('{"rules":[]}')
  const check = async (run, result, change) => {
    await button(run).click()
    await shows(result)
    await change()
    await hides(result)
  }
  await go('topics/orders/route/change')
  await page.getByLabel('Plugin configuration').fill('{"rules":[],"default":["us"]}')
  await shows('move from eu to us')
  await page.getByLabel('Plugin configuration').fill('{"rules":[')
  assert.equal(await page.getByText('move from eu to us').count(), 0)
  assert.ok(await button('Start rollout').isDisabled())
  // A redo reads the events up to the last edit.
  const { plugin, to } = await ask('GET', `${SUBSCRIPTIONS}/route`)
  for (const config of [{ rules: [], default: ['us'] }, plugin.config]) {
    await ask('PUT', `${SUBSCRIPTIONS}/route`, { plugin: { ...plugin, config }, to })
  }
  await go('topics/orders/route')
  await button('Redo events').click()
  await page.getByLabel('Accepted from').fill('2020-01-01T00:00')
  await shows('A redo would correct 0 of 20 events')
  await page.getByLabel('Accepted from').fill('2999-01-01T00:00')
  assert.equal(await page.getByText('0 of 20 events').count(), 0)
  await go('plugins/content-router?tab=try')
  await check('Run', /\d instructions/, configure)
  await go('alarms?tab=rules&alarm=queue-full')
  await check('Test against the last day', 'It would have fired', () =>
    page.getByLabel('Threshold').fill('0.5'),
  )
})

test('every view shows a failing endpoint and a blocked subscription', async () => {
  for (const hash of ['topology', '']) {
    await go(hash)
    await page.getByRole('heading', { name: hash || 'Overview' }).waitFor()
    await link(/^hook.*Push is failing/).waitFor()
    await link(hash ? /late v1 Blocked/ : /late Blocked/).waitFor()
  }
  for (const [hash, problem] of [
    ['queues', 'Push is failing'],
    ['topics/orders', 'Blocked'],
    ['queues/hook', 'Push is failing'],
    ['topics/orders/late', 'Blocked'],
    ['topology?as=list', 'Push is failing'],
  ]) {
    await go(hash)
    await shows(problem)
  }
})

test('queues, edges and plugins show their rates', async (context) => {
  const timer = setInterval(publish, 200)
  context.after(() => clearInterval(timer))
  await go('queues')
  await page.getByRole('row', { name: /^eu .*\d [1-9][\d.]*\/s 0\/s/ }).waitFor()
  await go('topology')
  await shows(/^≈\d/)
  await page.locator('.rate').nth(5).waitFor()
  const boxes = await page
    .locator('.rate')
    .evaluateAll((all) => all.map((one) => one.getBoundingClientRect().toJSON()))
  const overlap = (a, b) =>
    a !== b && a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom
  assert.deepEqual(
    boxes.filter((a) => boxes.some((b) => overlap(a, b))),
    [],
  )
  await go('plugins/content-router')
  await page.getByRole('row', { name: /1\.0\.0 [\d.]+\/s 0% [\d.]+ ms/ }).waitFor()
})

test('a subscription is resumed, redriven and deleted on its own page', async () => {
  await go('topics/orders')
  await link('held').click()
  await shows('The subscription is paused')
  await tab.assertAccessible()
  await tab.assertFits(390)
  await button('Settings').click()
  await page.getByLabel('Pause and park').uncheck()
  await button('Save').click()
  await button('Parked events').click()
  await button('Retry').click()
  await shows(/Delivered \d+ events/)
  await button('Settings').click()
  await button('Delete subscription').click()
  await page.getByLabel('Type held to confirm').fill('held')
  await button('Delete').click()
  await button('New subscription').waitFor()
})

test('the data of a clicked message is in view', async () => {
  await go('queues/eu')
  await page.locator('button.row-link').first().click()
  await page.waitForFunction(
    () => document.querySelector('.data')?.getBoundingClientRect().bottom <= innerHeight,
  )
})

test('empty settings name their value, and unlimited retention survives a save', async () => {
  await ask('PUT', '/v1/queues/archive', { retention_seconds: null })
  await go('queues/archive?tab=settings')
  const placeholder = (label) => page.getByLabel(label).getAttribute('placeholder')
  assert.equal(await placeholder('Delete when idle'), 'never')
  assert.equal(await placeholder('Retention'), 'no limit')
  await page.getByLabel('Visibility timeout').fill('45')
  await button('Save').click()
  await button('Save').waitFor({ state: 'detached' })
  assert.equal((await ask('GET', '/v1/queues/archive')).retention_seconds, null)
})

test('sums that include other accounts say so', async () => {
  await ask('PUT', '/v1/accounts/555555555555', {})
  await go('')
  await shows('Ready · all accounts')
})

// The remaining tests change the page's clock.

/** Drops the page's samples, and serves ten minutes of history, with no values where `isDown(index)`. */
async function serveHistory(isDown = () => false) {
  await page.goto('about:blank')
  await page.route('**/v1/history?*', (route) => {
    const query = new URL(route.request().url()).searchParams
    const values = Array.from({ length: 60 }, (_, at) => (isDown(at) ? null : at))
    const all = 'ready,leased,in,acked,published,arrived,unmatched'
    const names = (query.get('series') || all).split(',')
    const series = Object.fromEntries(names.map((name) => [name, values]))
    const objects = Object.fromEntries(
      query
        .get('object')
        .split(',')
        .map((name) => [name, series]),
    )
    return route.fulfill({ json: { from: query.get('from'), step_seconds: 10, objects } })
  })
}

/** Waits until each line has `pieces` pieces, and most of its points. */
function drawn(selector, pieces) {
  return page.waitForFunction(
    ([selector, pieces]) => {
      const lines = [...document.querySelectorAll(selector)].map((one) => one.getAttribute('d'))
      return (
        lines.length > 0 &&
        lines.every((line) => line.split('M').length === pieces + 1 && line.split('L').length > 30)
      )
    },
    [selector, pieces],
  )
}

test('charts have no hole for the time spent on another page', async () => {
  await serveHistory()
  let now = Date.now()
  for (const [hash, selector] of [
    ['queues/eu', '.plot path'],
    ['', '.plot path'],
    ['queues', 'path.line'],
    ['topics', 'path.line'],
  ]) {
    await go(hash)
    await drawn(selector, 1)
    await go('schedules')
    await shows('No schedules yet')
    await page.clock.setSystemTime((now += 180_000))
    await Promise.all([page.waitForResponse('**/v1/history?*'), go(hash)])
    await drawn(selector, 1)
  }
})

test('an outage stays a hole, and zero rejections draw no line', async () => {
  await serveHistory((at) => at > 20 && at < 30)
  await go('topics/orders')
  await drawn('.plot path', 2)
  assert.equal(await page.locator('.plot path').count(), 2)
})

test('a queue without consumers is reported from the first sample', async () => {
  const edit = (url, change) =>
    page.route(url, async (route) => {
      const json = await (await route.fetch()).json()
      change(json)
      await route.fulfill({ json })
    })
  await edit('**/v1/queues?*', ({ items }) => {
    items.find((one) => one.name === 'eu').counters.oldest_ready_age_seconds = 1_080
  })
  await edit('**/v1/live?*', ({ objects }) => {
    if (objects['queue:eu']) objects['queue:eu'].unattended_seconds = 1_080
  })
  await page.goto('about:blank')
  // With a stopped clock, the page cannot find this out by watching.
  await page.clock.setFixedTime(Date.now())
  await page.setViewportSize({ width: 1280, height: 900 })
  await go('queues')
  await page.getByRole('row', { name: /^eu No active consumers.*18 min/ }).waitFor()
})
