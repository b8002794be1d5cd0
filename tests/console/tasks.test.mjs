// What people do with the console, on a broker that begins empty. The tests build on each other.
import assert from 'node:assert/strict'
import { mkdirSync, readdirSync, readFileSync } from 'node:fs'
import { after, before, test } from 'node:test'
import { gzipSync } from 'node:zlib'

import { ask, close, open, server } from './browser.mjs'

const FIRST_LOAD_BYTES_MAX = 60 * 1024
const BUNDLE_BYTES_MAX = 230 * 1024
/** The editor and the YAML writer, which load only where they are used. */
const LIBRARIES = ['editor.js', 'lines.js']
const LIBRARIES_BYTES_MAX = 130 * 1024
const BUNDLE = new URL('../../broker/console/dist/', import.meta.url).pathname
const PLUGINS = new URL('../../plugins/guests/dist/', import.meta.url).pathname
const PLUGIN = `${PLUGINS}content-router.wasm`
const COUNTER = `${PLUGINS}event-counter.wasm`

let tab
let page

before(async () => {
  tab = await open()
  page = tab.page
})
after(close)

const go = (hash) => page.goto(`${server}/console/#/${hash}`)
const button = (name) => page.getByRole('button', { name, exact: true })
const link = (name) => page.getByRole('link', { name, exact: true })
const dialog = () => page.getByRole('dialog')
const shows = (text) => page.getByText(text).first().waitFor()

test('the address of the broker leads to a page that loads fast', async () => {
  let bytes = 0
  const network = await page.context().newCDPSession(page)
  await network.send('Network.enable')
  const files = new Set()
  network.on('Network.responseReceived', ({ requestId, response }) => {
    if (response.url.startsWith(`${server}/console/`)) files.add(requestId)
  })
  network.on('Network.loadingFinished', ({ requestId, encodedDataLength }) => {
    if (files.has(requestId)) bytes += encodedDataLength
  })
  await page.goto(server, { waitUntil: 'networkidle' })
  assert.equal(page.url(), `${server}/console/`)
  await shows('No topics or queues yet')
  await network.detach()
  await tab.assertFits(390)
  await page.setViewportSize({ width: 1280, height: 900 })
  assert.ok(bytes > 10_000 && bytes < FIRST_LOAD_BYTES_MAX, `${bytes} bytes`)
  console.log(`first load: ${(bytes / 1024).toFixed(1)} KB`)
})

test('all pages together are small', () => {
  const size = (names) =>
    names.reduce((sum, name) => sum + gzipSync(readFileSync(BUNDLE + name)).length, 0)
  const [all, libraries] = [size(readdirSync(BUNDLE)), size(LIBRARIES)]
  assert.ok(all - libraries < BUNDLE_BYTES_MAX, `${all - libraries} bytes`)
  assert.ok(libraries < LIBRARIES_BYTES_MAX, `${libraries} bytes`)
})

/** The pairs of parts of the topology that cover each other. */
function overlaps() {
  const boxes = [...document.querySelectorAll('a.part')].map((one) => one.getBoundingClientRect())
  return boxes.flatMap((a, at) =>
    boxes.slice(at + 1).filter((b) => {
      const isBeside = a.right <= b.left || b.right <= a.left
      return !isBeside && a.bottom > b.top && b.bottom > a.top
    }),
  ).length
}

test('one click makes an example that runs, and another one removes it', async () => {
  await button('Create an example').click()
  await page.getByRole('heading', { name: 'Topology' }).waitFor()
  await page.getByRole('link', { name: /^example-large/ }).waitFor()
  // Events pass before the eyes of whoever looks, as soon as two answers tell how fast.
  let asked = 0
  const count = (request) => (asked += request.url().includes('/v1/topics?') ? 1 : 0)
  page.on('request', count)
  await page.locator('path.flow').first().waitFor()
  page.off('request', count)
  assert.ok(asked <= 3, `the page has asked ${asked} times`)
  assert.equal(await page.evaluate(overlaps), 0)
  await tab.assertAccessible()
  await button('Remove the example').click()
  await shows('No topics or queues yet')
  const { items } = await ask('GET', '/v1/queues')
  assert.deepEqual(items, [])
})

test('a queue is made, gets a message, shows it, and is purged by its name alone', async () => {
  await go('queues')
  await button('New queue').click()
  await page.getByLabel('Name').fill('orders-eu')
  await button('Create').click()
  await page.getByRole('heading', { name: 'orders-eu' }).waitFor()
  await button('Send').click()
  await dialog().getByLabel('Type').fill('order.placed')
  await dialog().getByRole('button', { name: 'Send', exact: true }).click()
  await button('order.placed').click()
  await shows('"region"')
  await button('Purge').click()
  const purge = dialog().getByRole('button', { name: 'Purge' })
  assert.ok(await purge.isDisabled())
  await page.getByLabel('Type orders-eu to confirm').fill('orders-eu')
  await purge.click()
  await shows('Deleted 1 message')
  const { counters } = await ask('GET', '/v1/queues/orders-eu')
  assert.equal(counters.ready, 0)
})

test('the settings of a queue change, and never those that somebody else has changed', async () => {
  await go('queues/orders-eu?tab=settings')
  await page.getByLabel('Visibility timeout').fill('45')
  await button('Save').click()
  await page.getByRole('status').filter({ hasText: 'Saved' }).waitFor()
  const saved = await ask('GET', '/v1/queues/orders-eu')
  assert.equal(saved.visibility_seconds, 45)
  await page.getByLabel('Visibility timeout').fill('50')
  await ask('PUT', '/v1/queues/orders-eu', { visibility_seconds: 7 })
  await button('Save').click()
  await shows('These settings were changed elsewhere')
  await button('Discard').click()
  await page.waitForFunction(() => document.querySelector('main form input')?.value === '7')
})

test('the headers of a push are set, kept and never shown again', async () => {
  await ask('PUT', '/v1/queues/hook', { push: { url: `${server}/hook`, paused: true } })
  await go('queues/hook?tab=settings')
  await page.getByLabel('Headers').fill('{"Authorization": "Bearer typed-secret"}')
  await button('Save').click()
  await page.waitForFunction(() =>
    document.querySelector('main form textarea')?.value.includes('"Authorization": null'),
  )
  await page.getByLabel('Visibility timeout').fill('45')
  await button('Save').click()
  await button('Save').waitFor({ state: 'detached' })
  const saved = await ask('GET', '/v1/queues/hook')
  assert.deepEqual([saved.visibility_seconds, saved.push.headers], [45, { Authorization: null }])
  await go('queues')
  await ask('DELETE', '/v1/queues/hook')
})

test('a transaction that nobody has decided is committed by hand', async () => {
  await ask('PUT', '/v1/queues/payments', { transactions: {} })
  const event = { specversion: '1.0', id: '1', source: '/pay', type: 'payment.captured' }
  const messages = [{ to: { queue: 'orders-eu' }, event }]
  await ask('POST', '/v1/queues/payments/transactions', { messages })
  await go('queues/payments')
  await button('millrace.transaction').click()
  await button('Commit').click()
  await dialog().getByRole('button', { name: 'Commit' }).click()
  await shows('Transaction committed')
  const { counters } = await ask('GET', '/v1/queues/orders-eu')
  assert.equal(counters.ready, 1)
  await ask('POST', '/v1/queues/orders-eu/purge')
  await ask('DELETE', '/v1/queues/payments')
})

test('a published event tells why a subscription did not take it', async () => {
  await go('topics')
  await button('New topic').click()
  await page.getByLabel('Name').fill('orders')
  await button('Create').click()
  await button('New subscription').click()
  await page.getByLabel('Name').first().fill('large')
  await page.getByLabel('Match on').selectOption({ label: 'event data' })
  await page.getByLabel('Filter policy').fill('{"total": [{"numeric": [">", 1000]}]}')
  await dialog().getByLabel('Name').last().fill('orders-eu')
  await button('Save').click()
  await page.getByRole('link', { name: 'large', exact: true }).waitFor()
  await button('Publish').click()
  await dialog().getByRole('button', { name: 'Publish' }).click()
  await shows('filtered out')
  await shows(/but the event has 250/)
  await page.keyboard.press('Escape')
  await page.getByRole('link', { name: 'Events', exact: true }).click()
  await button('order.placed').click()
  await shows(/but the event has 250/)
})

test('what is in an event is text, whatever it looks like', async () => {
  const evil = '<img src=x onerror="window.hacked=1"><script>window.hacked=1</script>'
  const event = { specversion: '1.0', id: evil, source: '/x', type: evil, subject: evil }
  const headers = { 'content-type': 'application/cloudevents+json' }
  const body = { ...event, data: { [evil]: evil, exact: 0 } }
  // A number that JavaScript would round.
  const text = JSON.stringify(body).replace('"exact":0', '"exact":9007199254740993')
  await ask('POST', '/v1/queues/orders-eu/messages', text, headers)
  await go('queues/orders-eu')
  await page.getByRole('button', { name: '<img src=x' }).click()
  await shows('9007199254740993')
  assert.equal(await page.locator('main img, main script').count(), 0)
  assert.equal(await page.evaluate(() => window.hacked), undefined)
  await tab.assertClean()
})

/** The body of the request that a click on this button of the dialog sends. */
async function submitted(name) {
  const response = page.waitForResponse((one) => one.request().method() !== 'GET')
  await dialog().getByRole('button', { name, exact: true }).click()
  assert.ok((await response).ok())
  await dialog().waitFor({ state: 'detached' })
  return (await response).request().postData()
}

test('event data is sent, shown and sent again unchanged', async () => {
  const data = '{"z":123456789012345678901,"2":10.10,"1":"\\ud83d","data":[1e400,{}]}'
  await ask('PUT', '/v1/queues/exact', {})
  await go('queues/exact')
  await button('Send').click()
  await dialog().getByLabel('Data').fill(data)
  assert.ok((await submitted('Send')).includes(`"data":${data}`))
  await shows(data)
  await button('order.placed').click()
  assert.equal((await page.locator('.data pre').textContent()).replace(/\s/g, ''), data)
  await button('Send a copy').click()
  assert.ok((await submitted('Send')).includes(`"data":${data}`))
  for (const [type, members] of [
    ['digits', '"datacontenttype":"text/plain","data":"12"'],
    ['bytes', '"datacontenttype":"image/png","data_base64":"AP8="'],
  ]) {
    const event = `{"specversion":"1.0","id":"1","source":"/x","type":"${type}",${members}}`
    await ask('POST', '/v1/queues/exact/messages', event, {
      'content-type': 'application/cloudevents+json',
    })
    await go('queues')
    await page.getByRole('link', { name: 'exact', exact: true }).click()
    await button(type).click()
    await button('Send a copy').click()
    assert.ok((await submitted('Send')).includes(members), type)
  }
  await go('queues')
  await ask('DELETE', '/v1/queues/exact')
})

test('a plugin is uploaded, compared, deployed to some events, then to all, and taken back', async () => {
  await ask('PUT', '/v1/queues/orders-us', {})
  await go('plugins')
  for (const version of ['1.0.0', '1.1.0']) {
    await button('Upload a version').click()
    await page.getByLabel('Component').setInputFiles(PLUGIN)
    await shows('routes events')
    await page.getByLabel('Version').last().fill(version)
    await button('Upload').click()
    await page.getByRole('heading', { name: 'content-router' }).waitFor()
    await dialog().waitFor({ state: 'detached' })
  }
  const rules = (to) => ({ rules: [{ data: { '/region': 'eu' }, to: [to] }] })
  const to = { destinations: { eu: { queue: 'orders-eu' }, us: { queue: 'orders-us' } } }
  const plugin = { name: 'content-router', version: '1.0.0', config: rules('eu') }
  await ask('PUT', '/v1/topics/orders/subscriptions/route', { plugin, to })
  await go('plugins/content-router?version=1.1.0')
  await page.reload()
  await link('Deploy a version').click()
  await page.getByLabel('Plugin configuration').fill(JSON.stringify(rules('us')))
  await shows('move from orders-eu to orders-us')
  await page.getByText('Other rollouts').click()
  await page.getByLabel('Canary at 10 %').check()
  await button('Start canary').click()
  await button('Promote').click()
  await dialog().getByRole('button', { name: 'Promote' }).click()
  await shows('Version 2 handles all events since')
  const deployed = await ask('GET', '/v1/topics/orders/subscriptions/route')
  assert.equal(deployed.plugin.version, '1.1.0')
  await button('Roll back to this').click()
  await button('Run version 1').click()
  await shows('Version 2 was rolled back')
  const back = await ask('GET', '/v1/topics/orders/subscriptions/route')
  assert.equal(back.plugin.version, '1.0.0')
})

test('another version of a plugin that remembers migrates the state', async () => {
  for (const version of ['1.0.0', '2.0.0']) {
    const address = `${server}/v1/plugins/event-counter/versions/${version}`
    const headers = { 'content-type': 'application/wasm' }
    await fetch(address, { method: 'PUT', headers, body: readFileSync(COUNTER) })
  }
  const plugin = { name: 'event-counter', version: '1.0.0', config: { by: 'type' } }
  const config = { run: 'from_events', plugin, to: { queue: 'orders-us' } }
  await ask('PUT', '/v1/topics/orders/subscriptions/numbered', config)
  await go('plugins/event-counter?version=2.0.0')
  await link('Deploy a version').click()
  await page.getByLabel('Plugin state').selectOption('Migrate')
  await shows('cannot share a state that is reset or migrated')
  await button('Switch at once').click()
  await shows('state migrated')
  await ask('DELETE', '/v1/topics/orders/subscriptions/numbered')
})

test('a subscription goes through the past again', async () => {
  const config = { run: 'from_events', start: { sequence: 0 }, to: { queue: 'orders-us' } }
  await ask('PUT', '/v1/topics/orders/subscriptions/past', config)
  await go('topics/orders')
  await button('progress').click()
  await dialog().getByText('Lag', { exact: true }).waitFor()
  await page.getByLabel('Continue from event').fill('1')
  await button('Seek').click()
  await shows('The subscription moves to that event within two seconds')
})

test('a schedule is made and switched off', async () => {
  await go('schedules')
  await button('New schedule').click()
  await page.getByLabel('Name').first().fill('report')
  await page.getByLabel('Name').last().fill('orders')
  await dialog().locator('textarea').fill('{"type": "due", "data": 9007199254740993}')
  await submitted('Save')
  const saved = page.waitForResponse((answer) => answer.request().method() === 'PUT')
  await page.getByLabel('report is enabled').click()
  assert.match((await saved).request().postData(), /"data":9007199254740993/)
  assert.equal((await ask('GET', '/v1/schedules/report')).enabled, false)
})

test('an alarm is tried, made and silenced', async () => {
  await go('alarms?tab=notifiers')
  await button('New notifier').click()
  await page.getByLabel('Name').fill('ops')
  await page.getByLabel('Kind').selectOption('topic')
  await page.getByLabel('Topic').last().fill('orders')
  await button('Save and test').click()
  await shows('The test notification was delivered.')
  await button('Save').click()
  await dialog().waitFor({ state: 'detached' })
  await go('alarms?tab=rules')
  await button('New alarm').click()
  await page.getByLabel('Name').first().fill('backlog')
  await page.getByLabel('Metric').selectOption('queue.ready')
  await page.getByLabel('ops').check()
  await button('Test against the last day').click()
  await shows(/It would have fired/)
  await button('Save').click()
  await page.getByLabel('backlog is enabled').waitFor()
  const made = await ask('GET', '/v1/alarms/backlog')
  assert.deepEqual(made.notify, ['ops'])
  await go('alarms?tab=silences')
  await button('New silence').click()
  await page.getByLabel('Reason').fill('a test')
  await button('Save').click()
  await button('End').click()
  await shows('No silences')
  await ask('DELETE', '/v1/alarms/backlog')
  await ask('DELETE', '/v1/notifiers/ops')
})

test('a dialog that closes while the address changes leaves the new address', async () => {
  await go('alarms?tab=notifiers')
  await button('New notifier').click()
  // The moment in which the address is new, and the browser has not told the page yet.
  await page.evaluate(() => history.replaceState(null, '', '#/alarms?tab=rules'))
  await button('Cancel').click()
  await button('New alarm').waitFor()
  assert.equal(new URL(page.url()).hash, '#/alarms?tab=rules')
})

test('an account is made, limited, disabled and deleted', async () => {
  const path = '/v1/accounts/555555555555'
  const saved = async (name) => {
    await dialog().getByRole('button', { name, exact: true }).click()
    await dialog().waitFor({ state: 'detached' })
    return ask('GET', path)
  }
  await go('access?tab=accounts')
  await button('New account').click()
  await dialog().getByLabel('Account').fill('555555555555')
  await dialog().getByText('Limits', { exact: true }).click()
  await dialog().getByLabel('Queues').fill('3')
  await dialog().getByLabel('Connections').fill('20')
  assert.deepEqual((await saved('Create')).limits, { queues: 3, connections: 20 })
  await button('555555555555').click()
  await tab.assertAccessible()
  await dialog().getByLabel('Queues').fill('')
  await dialog().getByLabel('Disable this account').check()
  const changed = await saved('Save')
  assert.deepEqual([changed.limits, changed.disabled], [{ connections: 20 }, true])
  await page.getByText('disabled', { exact: true }).waitFor()
  await button('555555555555').click()
  await button('Delete account').click()
  await page.getByLabel('Type 555555555555 to confirm').fill('555555555555')
  await button('Delete').click()
  await button('555555555555').waitFor({ state: 'detached' })
  assert.deepEqual((await ask('GET', '/v1/accounts')).items, [])
})

test('a user keeps the limits when the policies change', async () => {
  await ask('PUT', '/v1/users/batch', { limits: { requests_per_second: 50 } })
  await go('access?user=batch')
  await dialog().getByLabel('viewer').check()
  await button('Save').click()
  await dialog().waitFor({ state: 'detached' })
  const { policies, limits } = await ask('GET', '/v1/users/batch')
  assert.deepEqual([policies, limits], [['viewer'], { requests_per_second: 50 }])
})

test('a name or the id of an event is found without the mouse', async () => {
  await go('')
  await page.getByRole('heading', { name: 'Overview' }).waitFor()
  await page.keyboard.press('/')
  await page.keyboard.type('orders-u')
  await page.getByRole('option', { name: 'orders-us' }).waitFor()
  await page.keyboard.press('Enter')
  await page.getByRole('heading', { name: 'orders-us' }).waitFor()
  const { items } = await ask('GET', '/v1/topics/orders/events')
  await page.keyboard.press('Control+k')
  await page.keyboard.type(items[0].event.id)
  await page.keyboard.press('Enter')
  await shows('What became of event 1')
})

test('the search box finds events by subject in all topics, and names those it cannot search', async () => {
  await ask('PUT', '/v1/topics/brief', { retention_bytes: 0 })
  for (const topic of ['found-a', 'found-b']) {
    await ask('PUT', `/v1/topics/${topic}`, {})
    const headers = { 'ce-specversion': '1.0', 'ce-source': '/', 'ce-type': 't' }
    const published = await fetch(`${server}/v1/topics/${topic}/messages`, {
      method: 'POST',
      headers: { ...headers, 'ce-id': `in-${topic}`, 'ce-subject': 'customer-350' },
    })
    assert.equal(published.status, 200)
  }

  await go('queues')
  await page.getByRole('link', { name: 'orders-eu' }).waitFor()
  await page.keyboard.press('/')
  await page.keyboard.type('customer-350')
  await page.keyboard.press('Enter')
  await shows('Not searched fully: brief')
  await page.getByRole('option', { name: /in-found-b/ }).waitFor()
  await page.getByRole('option', { name: /in-found-a/ }).click()
  await shows('What became of event 1')

  for (const topic of ['brief', 'found-a', 'found-b']) await ask('DELETE', `/v1/topics/${topic}`)
})

test('a broker that is silent is said to be, and figures say how old they are', async () => {
  await go('queues')
  await page.getByRole('link', { name: 'orders-eu' }).waitFor()
  await page.route('**/v1/**', (route) => route.abort())
  await shows(/This data is .* old/)
  await page.getByRole('link', { name: 'orders-eu' }).click()
  await shows('The broker is not responding')
  await page.unroute('**/v1/**')
  await button('Retry').click()
  await page.getByRole('heading', { name: 'orders-eu' }).waitFor()
})

/** The longest name that something can have. */
const LONG = 'long-'.repeat(51) + 'x'

const PAGES = [
  '',
  'topology',
  'topology?as=list',
  'topics',
  'topics/orders',
  'topics/orders?tab=events&event=1',
  'topics/orders?tab=events&follow=1',
  'topics/orders?tab=admission',
  'topics/orders?tab=webhook',
  'topics/orders?tab=settings',
  'topics/orders/route',
  'topics/orders/route/change?version=2',
  'topics/orders?progress=past',
  'queues',
  'queues/orders-eu',
  'queues/orders-eu?tab=history',
  'queues/orders-eu?tab=ways',
  'queues/orders-eu?tab=settings',
  'changes',
  'changes/1',
  'links',
  'schedules',
  'alarms',
  'alarms?tab=rules&alarm=queue-full',
  'alarms?tab=notifiers',
  'alarms?tab=silences',
  'alarms?tab=log',
  'plugins',
  'plugins?tab=lookups',
  'plugins/content-router',
  'plugins/content-router?tab=about',
  'plugins/content-router?tab=try',
  'cluster',
  'access',
  'access?tab=teams',
  'access?tab=policies',
  'access?tab=audit',
  'access?tab=accounts',
  'access?tab=accounts&edit=123456789012',
  `topics/${LONG}`,
  `topics/${LONG}/${LONG}`,
  `topics/${LONG}/${LONG}/change`,
  `queues/${LONG}`,
]

/** Where pictures of the pages go. */
const folder = process.env.MILLRACE_PICTURES
const picture = (hash, more) =>
  `${folder}/${hash.replace(/\W+/g, '-').slice(0, 80) || 'overview'}${more}.png`

/** Until a page shows what it asked for. */
async function settled(page) {
  await page.locator('main h1').first().waitFor()
  await page.locator('.skeleton').first().waitFor({ state: 'detached' })
}

test('every page can be used by everybody, in the light and in the dark', async () => {
  for (const path of [`queues/${LONG}`, `topics/${LONG}`]) await ask('PUT', `/v1/${path}`, {})
  await ask('PUT', `/v1/topics/${LONG}/subscriptions/${LONG}`, { to: { queue: LONG } })
  const things = { topics: 10, queues: 100, subscriptions: 1_000, stored_bytes: 1e9 }
  const rates = { requests_per_second: 5_000, bytes_per_second: 1e7 }
  const limits = { ...things, ...rates, requests_in_flight: 500, connections: 200 }
  await ask('PUT', '/v1/accounts/123456789012', { display_name: 'Shop', limits })
  for (const hash of PAGES) {
    await page.emulateMedia({ colorScheme: 'light', reducedMotion: 'reduce' })
    await go(hash)
    await settled(page)
    await tab.assertAccessible()
    await page.emulateMedia({ colorScheme: 'dark' })
    await tab.assertAccessible('color-contrast')
  }
  await tab.assertClean()
})

test('no page is wider than the screen', async () => {
  for (const hash of PAGES) {
    await go(hash)
    for (const width of [390, 820, 1600]) {
      await page.setViewportSize({ width, height: 900 })
      await settled(page)
      await tab.assertFits(width)
    }
  }
})

test('pictures of every page', { skip: !folder }, async () => {
  mkdirSync(folder, { recursive: true })
  for (const locale of ['en-US', 'zh-CN']) {
    for (const colorScheme of ['light', 'dark']) {
      const { page } = await open({ locale, colorScheme })
      for (const width of [390, 1024, 1600]) {
        await page.setViewportSize({ width, height: 1000 })
        for (const hash of PAGES) {
          await page.goto(`${server}/console/#/${hash}`)
          await settled(page)
          const path = picture(hash, `-${width}-${colorScheme}-${locale.slice(0, 2)}`)
          await page.screenshot({ path })
        }
      }
      await page.close()
    }
  }
})
