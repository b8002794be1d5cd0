// The README's example by clicking alone, and an overview of more queues than fit one page.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { after, afterEach, before, test } from 'node:test'

import { ask, close, open, server } from './browser.mjs'

const EXPRESSION = '{id, total} | to(if .total > 100 then "large" else "small" end)'
const endpoint = createServer((_, response) => response.writeHead(401).end())
let tab, page

const go = (hash) => page.goto(`${server}/console/#/${hash}`)
const button = (name) => page.getByRole('button', { name, exact: true })
const shows = (text) => page.getByText(text).first().waitFor()
const picture = (name) =>
  process.env.MILLRACE_PICTURES &&
  page.screenshot({ path: `${process.env.MILLRACE_PICTURES}/${name}.png` })

async function assertInView(locator) {
  const { y, height } = await locator.boundingBox()
  assert.ok(y >= 0 && y + height <= page.viewportSize().height, `at ${y} px`)
}

before(async () => {
  await once(endpoint.listen(0, '127.0.0.1'), 'listening')
  // A development build compiles for longer than a page may take.
  const trial = { config: { expression: '.' }, cases: [{ event: {} }] }
  await ask('POST', '/v1/plugins/jq/versions/1.1.0/try', trial)
  tab = await open({ viewport: { width: 1440, height: 900 } })
  page = tab.page
})
afterEach(() => tab.assertClean())
after(async () => {
  endpoint.close().closeAllConnections()
  await close()
})

test('the example of the README is built by clicking alone', async () => {
  await go('topics')
  await button('New topic').click()
  await page.getByLabel('Name').fill('orders')
  await button('Create').click()
  await button('New subscription').click()
  const dialog = page.getByRole('dialog')
  const names = dialog.getByLabel('Name', { exact: true })
  await names.first().fill('by-size')
  await dialog.getByLabel('Add a plugin').selectOption('jq@1.1.0')
  await dialog.getByLabel('jq expression').fill(EXPRESSION)
  await button('Add destination').click()
  for (const [at, size] of ['large', 'small'].entries()) {
    await dialog.locator('input.as').nth(at).fill(size)
    await names.nth(at + 1).fill(`orders-${size}`)
  }
  await page.mouse.click(5, 5)
  await button('Save').click()
  await assertInView(dialog.getByRole('alert').last())
  await assertInView(button('Create orders-large'))
  await picture('route-dialog')
  await button('Create orders-large').click()
  await button('Create orders-small').click()
  await dialog.getByText('This queue does not exist').first().waitFor({ state: 'hidden' })
  await button('Save').click()
  await dialog.waitFor({ state: 'hidden' })
  await button('Publish').click()
  await dialog.locator('textarea').fill('{"id": 2, "total": 250, "name": "Bob"}')
  await dialog.getByRole('button', { name: 'Publish', exact: true }).click()
  await dialog.getByRole('link', { name: 'message 1 of orders-large' }).click()
  const data = await page.locator('main aside .data').textContent()
  assert.match(data.replaceAll(/\s/g, ''), /\{"id":2,"total":250\}/)
})

test('one dead webhook and the largest queue are found among 1,200', async () => {
  let next = 0
  const create = async () => {
    while (next < 1_200) await ask('PUT', `/v1/queues/tenant-${1_000 + next++}-orders`, {})
  }
  await Promise.all(Array.from({ length: 32 }, create))
  for (const number of [1, 2, 3])
    await ask('POST', '/v1/queues/tenant-2150-orders/messages', number)
  await ask('PUT', '/v1/queues/zz-dead', {})
  await ask('PUT', '/v1/queues/zz-hook', {
    push: { url: `http://127.0.0.1:${endpoint.address().port}/` },
    dead_letter: { queue: 'zz-dead', max_receives: 1 },
  })
  await ask('POST', '/v1/queues/zz-hook/messages', '"invoice\u202etxt.exe"')
  await ask('POST', '/v1/queues/zz-dead/receive', { wait_seconds: 20 }).then(({ messages }) =>
    ask('POST', '/v1/queues/zz-dead/release', { receipts: [messages[0].receipt] }),
  )
  await go('')
  const first = (name) =>
    page.getByRole('region', { name }).getByRole('link').filter({ hasNotText: 'All' }).first()
  await page
    .getByRole('region', { name: 'Needs attention' })
    .getByText(/Push is failing.*401/)
    .waitFor()
  assert.match(await page.locator('#attention + ul a').first().textContent(), /zz-hook/)
  assert.match(await first('Largest queues').textContent(), /tenant-2150-orders/)
  await picture('overview-1200')
  await go('queues?sort=ready')
  await page.locator('.row-link').first().getByText('tenant-2150-orders').waitFor()
  await page.getByRole('searchbox').fill('2199')
  await page.getByRole('link', { name: 'tenant-2199-orders' }).waitFor()
})

test('dead letters are in view, and a link keeps their reason', async () => {
  await go('queues/zz-dead')
  await page.getByTitle('List these dead letters').click()
  await shows('1 match')
  await assertInView(page.locator('.row-link'))
  await shows('invoice\\u202etxt.exe')
  await picture('dead-letters')
  await page.locator('.row-link').press('Enter')
  await page.waitForFunction(() => document.activeElement.matches('aside'))
  await page.reload()
  await button('All reasons').waitFor()
  await page.locator('main aside').waitFor()
})
