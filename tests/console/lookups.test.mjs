// Lookups, and the pins of stages. The tests build on each other, and use a broker of their own.
import assert from 'node:assert/strict'
import { after, afterEach, before, test } from 'node:test'

import { ask, close, open, server } from './browser.mjs'
import { runProject } from './project.mjs'

const SUBSCRIPTION = '/v1/topics/orders/subscriptions/route'
const ROUTE = 'to(lookup("customers"; .customer).region)'
const MASK = '.email |= hmac("keys"; "email")'
const SECRET = 'never-on-a-page'
const HEAD = 'project: shop\nqueues: {eu: {}, us: {}}\n'
const FILE = `${HEAD}topics:
  orders:
    admission: {lookups: [keys], jq: '${MASK}'}
subscriptions:
  orders/route:
    lookups: [customers]
    jq: '${ROUTE}'
    destinations: {eu: eu, us: us}
`

let tab, page

const go = (hash) => page.goto(`${server}/console/#/${hash}`)
const button = (name, within = page) => within.getByRole('button', { name, exact: true })
const link = (name, within = page) => within.getByRole('link', { name, exact: true })
const region = (name) => page.getByRole('region', { name, exact: true })
const row = (name) => page.getByRole('row', { name })
const dialog = () => page.getByRole('dialog')
const shows = (text, within = page) => within.getByText(text).first().waitFor()
const stage = async () => (await ask('GET', SUBSCRIPTION)).plugin

function push(name, version, rows, query = '') {
  const lines = Object.entries(rows).map(([key, value]) => JSON.stringify({ key, value }))
  const headers = { 'content-type': 'application/x-ndjson' }
  return ask('PUT', `/v1/lookups/${name}/versions/${version}${query}`, lines.join('\n'), headers)
}

async function switchAtOnce() {
  await page.getByText('Other rollouts').click()
  await page.getByLabel('Switch at once').check()
  await button('Switch at once').click()
  await region('Versions').waitFor()
}

before(async () => {
  // A development build compiles for longer than a page may take.
  const trial = { config: { expression: '.' }, cases: [{ event: {} }] }
  await ask('POST', '/v1/plugins/jq/versions/1.2.0/try', trial)

  tab = await open()
  page = tab.page
})
afterEach(() => tab.assertClean())
after(close)

test('an empty list says how to push a lookup', async () => {
  await go('plugins')
  await link('Lookups').click()
  await shows('millrace lookup push')
})

test('the list shows who pins each version, and no content', async () => {
  await push('customers', 'monday', { '007': { region: 'eu' } })
  await push('keys', 'first', { email: SECRET }, '?secret=true')
  await runProject(FILE, ['apply'])
  await push('customers', 'tuesday', { '007': { region: 'us' }, '008': { region: 'eu' } })
  await push('customers', 'spare', { '009': { region: 'eu' } })
  await ask('POST', '/v1/topics/orders/messages', { customer: '007', email: 'ann@example.com' })

  await page.reload()
  await link('orders / route', row(/^monday pinned Shape 1 .* in force$/)).waitFor()
  await row(/^tuesday Shape 2 .* unused/).waitFor()
  await shows('secret', region('keys'))
  assert.doesNotMatch(await page.locator('main').textContent(), new RegExp(`${SECRET}|region`))

  await button('Shape', row(/^monday/)).click()
  await shows('region: text', region('customers'))
  await tab.assertAccessible()
  await tab.assertFits(390)
  await page.setViewportSize({ width: 1280, height: 900 })

  await link('orders (admission)', region('keys')).click()
  await link('keys@first', region('Routing')).click()
  await link('All lookups').waitFor()
  await region('keys').waitFor()
  assert.equal(await region('customers').count(), 0)
})

test('only an unpinned version can be deleted', async () => {
  await link('All lookups').click()
  await button('Delete', row(/^spare/)).click()
  await dialog().getByRole('textbox').fill('customers@spare')
  await button('Delete', dialog()).click()
  await row(/^spare/).waitFor({ state: 'detached' })

  const { versions } = await ask('GET', '/v1/lookups/customers')
  assert.deepEqual(
    versions.map(({ version }) => version),
    ['tuesday', 'monday'],
  )
  assert.equal(await button('Delete', row(/^monday/)).count(), 0)
})

test('an explanation names the pins that decided', async () => {
  await go('topics/orders?tab=events&event=1')
  await link('customers@monday').waitFor()
})

test('the lines for a project file keep the pins', async () => {
  let text = HEAD
  for (const hash of ['topics/orders', 'topics/orders/route']) {
    await go(hash)
    await page.reload()
    await button('Lines for millrace.yaml').click()
    text += await page.getByRole('note').locator('pre').textContent()
  }

  assert.ok(text.includes(`jq: '${ROUTE}'`), text)
  const { changes, kept } = await runProject(text, ['plan', '--check'])
  assert.deepEqual([changes, kept], [[], []])
})

test('a change of pins alone is a difference, and a redo names it', async () => {
  const plugin = { ...(await stage()), lookups: { customers: 'tuesday' } }
  const { number } = await ask('POST', '/v1/changes', {
    members: [
      {
        topic: 'orders',
        subscription: 'route',
        config: { plugin, to: (await ask('GET', SUBSCRIPTION)).to },
      },
    ],
  })

  await go(`changes/${number}`)
  await shows('customers@monday', region('Difference'))
  await shows('customers@tuesday', region('Difference'))
  await button('Redo events').click()
  await dialog().getByLabel('Accepted from').fill('2020-01-01T00:00')
  await shows('A redo would correct 1 of 1 event', dialog())
  await shows('customers: monday → tuesday', dialog())
  await page.keyboard.press('Escape')

  await go('topics/orders/route')
  await link('customers@tuesday', region('Routing')).waitFor()
  await button('Compare').first().click()
  await shows('customers@monday', page.getByLabel('Difference: − version 1, + version 2'))
  await button('Redo events').click()
  await shows('customers: monday → tuesday', dialog())
  await page.keyboard.press('Escape')
})

test('a trial run uses the pins of the stage that it starts from', async () => {
  await ask('PUT', '/v1/topics/orders', {})
  await go('plugins/jq?version=1.2.0&tab=try')
  await link('customers@tuesday').waitFor()
  await page.getByLabel('Data').fill('{"customer": "007"}')
  await button('Run').click()
  await shows('"us"', page.locator('[aria-live]', { hasText: 'Result' }))
})

test('an edit keeps the pins, and a new stage does not inherit them', async () => {
  const edited = `.seen = true | ${ROUTE}`
  await go('topics/orders/route/change')
  await link('customers@tuesday').waitFor()
  await page.getByLabel('jq expression').fill(edited)
  await shows('gain /data/seen')
  await switchAtOnce()
  const { config, lookups } = await stage()
  assert.deepEqual([config.expression, lookups], [edited, { customers: 'tuesday' }])

  await link('Edit').click()
  await button('Remove this stage').click()
  await page.getByLabel('Add a plugin').selectOption('jq@1.2.0')
  const previewed = page.waitForRequest(
    (request) =>
      request.postData()?.includes('"to(\\"eu\\")"') && request.url().endsWith('/preview'),
  )
  await page.getByLabel('jq expression').fill('to("eu")')
  assert.deepEqual((await previewed).postDataJSON().plugins[0].lookups, {})
  await shows('move from us to eu')
  await switchAtOnce()
  assert.equal((await stage()).lookups, undefined)
})

test('an expression previews sample data with its pins', async () => {
  const config = { expression: 'lookup("customers"; "007")' }
  const plugin = { name: 'jq', version: '1.2.0', config, lookups: { customers: 'monday' } }
  await ask('PUT', '/v1/topics/quiet', {})
  await ask('PUT', '/v1/topics/quiet/subscriptions/enrich', { plugin, to: { queue: 'eu' } })

  await go('topics/quiet/enrich/change')
  await shows('{"region":"eu"}', page.getByRole('status', { name: 'Preview' }))
})

test('the overview leads to a lookup that has several versions in force', async () => {
  const { plugin, to } = await ask('GET', '/v1/topics/quiet/subscriptions/enrich')
  const newer = { ...plugin, lookups: { customers: 'tuesday' } }
  await ask('PUT', '/v1/topics/quiet/subscriptions/newer', { plugin: newer, to })

  await go('')
  await page.getByRole('link', { name: /Several versions of a lookup.*monday, tuesday/ }).click()
  await link('quiet / newer', region('customers')).waitFor()
})

test('a link is listed as a user, and keeps its pins when it is edited', async () => {
  const lookups = { customers: 'monday' }
  await ask('PUT', '/v1/links/copy', {
    direction: 'outbound',
    local: { topic: 'quiet' },
    remote: { urls: [server], queue: 'us' },
    plugins: [{ name: 'jq', version: '1.2.0', config: { expression: '.' }, lookups }],
    paused: true,
  })

  await page.reload()
  await link('copy (link)', row(/^monday/)).click()
  await link('customers@monday').waitFor()
  await button('Edit').click()
  await page.getByLabel('jq expression').fill('{id}')
  await button('Save').click()
  await dialog().waitFor({ state: 'detached' })

  const [saved] = (await ask('GET', '/v1/links/copy')).plugins
  assert.deepEqual([saved.config.expression, saved.lookups], ['{id}', lookups])
})
