// The console of a broker that wants a token.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { after, before, test } from 'node:test'

import { ask, close, open, server } from './browser.mjs'

const operator = readFileSync(process.env.MILLRACE_OPERATOR_TOKENS, 'utf8').trim()
const authorization = { authorization: `Bearer ${operator}` }

let tab
let page

before(async () => {
  await ask('PUT', '/v1/queues/orders', {}, authorization)
  tab = await open()
  page = tab.page
})
after(close)

const button = (name) => page.getByRole('button', { name, exact: true })
const shows = (text) => page.getByText(text).first().waitFor()

async function signIn(token) {
  await page.getByLabel('Token').fill(token)
  await button('Sign in').click()
}

test('nobody sees anything without a token, and everybody comes back to where they were', async () => {
  await page.goto(`${server}/console/#/queues/orders`)
  await shows('This broker requires a user token')
  await tab.assertAccessible()
  await tab.assertFits(390)
  await page.setViewportSize({ width: 1280, height: 900 })
  await signIn('wrong-token-0123456789')
  await shows('The token is invalid or has expired')
  await signIn(operator)
  await page.getByRole('heading', { name: 'orders' }).waitFor()
  await page.reload()
  await page.getByRole('heading', { name: 'orders' }).waitFor()
  // One sign-in is enough for all tabs, and no script can read the token.
  const other = await page.context().newPage()
  await other.goto(`${server}/console/#/queues/orders`)
  await other.getByRole('heading', { name: 'orders' }).waitFor()
  const read = () => JSON.stringify([{ ...localStorage }, { ...sessionStorage }, document.cookie])
  assert.ok(!(await other.evaluate(read)).includes(operator))
  await other.close()
})

test('a queue gets a policy of its own, which says what is wrong with it, and loses it', async () => {
  await page.goto(`${server}/console/#/queues/orders?tab=access`)
  await shows('No policy yet')
  await button('Set policy').click()
  const statement = (action) =>
    JSON.stringify({
      statements: [{ principals: ['team/sales'], actions: [action] }],
    })
  await page.getByLabel('Statements').fill(statement('topic:publish'))
  await button('Save').click()
  await shows('topic:publish is not an action of a queue')
  await page.getByLabel('Statements').fill(statement('queue:purge'))
  await button('Save').click()
  await shows('team/sales')
  await tab.assertAccessible()
  await button('Remove policy').click()
  await page.getByRole('dialog').getByRole('button', { name: 'Remove policy' }).click()
  await shows('No policy yet')
})

test('an operator makes a team, and deletes it', async () => {
  await page.goto(`${server}/console/#/access?tab=teams`)
  await button('New team').click()
  await page.getByLabel('Name').fill('sales')
  await page.getByLabel('viewer').check()
  await button('Save').click()
  await button('sales').click()
  assert.ok(await page.getByLabel('viewer').isChecked())
  await button('Delete team').click()
  await shows('No teams yet')
})

test('an operator makes a user with a key, whose token is shown once', async () => {
  await page.goto(`${server}/console/#/access`)
  await button('New user').click()
  await page.getByLabel('Name').fill('ann')
  await page.getByLabel('viewer').check()
  await button('Create').click()
  await button('New key').click()
  const token = await page.getByText(/^mrt_/).textContent()
  await page.keyboard.press('Escape')
  await button('Sign out').click()
  await signIn(token)
  await shows('Signed in as ann.')
})

test('whoever lacks a right reads which one, in the words of policies', async () => {
  await page.goto(`${server}/console/#/queues/orders`)
  await shows('Permission denied')
  await shows('{"actions": ["queue:peek"], "resources": ["queue/orders"]}')
  // The figures are there all the same.
  await page.getByText('Leased').first().waitFor()
  await tab.assertAccessible()
})

test('a viewer sees a push queue without its attempts or a search form', async () => {
  const push = { url: `${server}/hook`, paused: true }
  await ask('PUT', '/v1/queues/orders', { push }, authorization)
  await shows('Viewing attempts requires the queue:peek permission')
  const attempts = page.getByRole('region', { name: 'Recent push attempts' })
  assert.equal(await attempts.getByRole('alert').count(), 0)
  assert.equal(await page.getByRole('search').count(), 0)
})

test('a right that is taken away under an open page leaves the reason, and no old figures', async () => {
  await ask('PUT', '/v1/users/ann', { policies: ['publisher'] }, authorization)
  await shows('{"actions": ["queue:get"], "resources": ["queue/orders"]}')
  // The diagnosis polls apart from the figures, and can get its refusal first.
  await page.getByText('Leased').first().waitFor({ state: 'detached' })
  assert.equal(await page.getByText('Leased').count(), 0)
  await ask('PUT', '/v1/users/ann', { policies: ['viewer'] }, authorization)
  await page.getByText('Leased').first().waitFor()
})

test('a login that ends under an open page is asked for, and the page is there again', async () => {
  const lifetime = { lifetime_seconds: 8 }
  const key = await ask('POST', '/v1/users/ann/keys', lifetime, authorization)
  await button('Sign out').click()
  await signIn(key.token)
  await page.getByRole('heading', { name: 'orders' }).waitFor()
  await shows('The token is invalid or has expired')
  const { token } = await ask('POST', '/v1/users/ann/keys', {}, authorization)
  await signIn(token)
  await page.getByRole('heading', { name: 'orders' }).waitFor()
})

test('a user who is disabled is asked for another token', async () => {
  const config = { policies: ['viewer'], disabled: true }
  await ask('PUT', '/v1/users/ann', config, authorization)
  await shows('The token is invalid or has expired')
  await signIn(operator)
  await page.getByRole('heading', { name: 'orders' }).waitFor()
  await tab.assertClean()
})

test('a team with rights by prefix uses the pages, and sees nothing of another team', async () => {
  const asOperator = (method, path, body) => ask(method, `/v1/${path}`, body, authorization)
  for (const team of ['shop', 'rival']) {
    await asOperator('PUT', `queues/${team}-mail`, { max_entries: 1 })
    await asOperator('PUT', `topics/${team}-orders`, {})
    const plugin = { name: 'jq', version: '1.1.0', config: { expression: '.' } }
    const subscription = { plugin, to: { queue: `${team}-mail` } }
    await asOperator('PUT', `topics/${team}-orders/subscriptions/${team}-copy`, subscription)
    await asOperator('POST', `topics/${team}-orders/messages`, { total: 1 })
  }
  const kinds = ['topic', 'subscription', 'queue', 'lookup', 'plugin', 'schedule', 'link', 'alarm']
  const statements = [
    { actions: ['*'], resources: kinds.map((kind) => `${kind}/shop-*`) },
    { actions: ['plugin:list', 'plugin:get', 'plugin:use'], resources: ['plugin/jq'] },
  ]
  await asOperator('PUT', 'policies/shop', { statements })
  await asOperator('PUT', 'users/sam', { policies: ['shop'] })
  const { token } = await asOperator('POST', 'users/sam/keys', {})

  const team = await open()
  const bodies = []
  team.page.on('response', (response) => {
    if (response.url().includes('/v1/')) bodies.push(response.text().catch(() => ''))
  })
  await team.page.goto(`${server}/console/`)
  await team.page.getByLabel('Token').fill(token)
  await team.page.getByRole('button', { name: 'Sign in', exact: true }).click()
  await team.page.getByRole('button', { name: 'Sign out' }).waitFor()

  const pages = {
    '': 'shop-mail',
    topology: 'shop-orders',
    topics: 'shop-orders',
    'topics/shop-orders': 'shop-copy',
    'topics/shop-orders/shop-copy': 'shop-mail',
    queues: 'shop-mail',
    'queues/shop-mail?tab=ways': 'shop-orders',
    plugins: 'jq',
    'plugins/jq': 'shop-copy',
    'plugins?tab=lookups': 'Lookups',
    changes: 'Changes',
    schedules: 'Schedules',
    links: 'Links',
    alarms: 'Alarms',
  }
  const main = team.page.getByRole('main')
  for (const [path, text] of Object.entries(pages)) {
    await team.page.goto('about:blank')
    await team.page.goto(`${server}/console/#/${path}`, { waitUntil: 'networkidle' })
    await main.getByText(text).filter({ visible: true }).first().waitFor()
    assert.doesNotMatch(await main.innerText(), /Permission denied/, path)
  }

  await team.page.keyboard.press('/')
  await team.page.keyboard.type('mail')
  await team.page.getByRole('option', { name: /shop-mail/ }).waitFor()

  assert.doesNotMatch((await Promise.all(bodies)).join(), /rival/)
  await team.assertClean()
})
