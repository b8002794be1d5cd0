// Each update keeps the settings that the console does not know. The page sees a newer broker: its
// responses get additional fields, which each request must return before it reaches the real one.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { after, before, test } from 'node:test'

import { ask, close, open, server } from './browser.mjs'

const operator = readFileSync(process.env.MILLRACE_OPERATOR_TOKENS, 'utf8').trim()
const api = (method, path, body) =>
  ask(method, `/v1/${path}`, body, { authorization: `Bearer ${operator}` })

const NEWER = { newer_setting: { list: [1, { deep: 'a' }] }, newer_limit: null }
/** Fields that are not settings, or whose members the user names. */
const OPAQUE = ['counters', 'config', 'match', 'event', 'credentials', 'headers', 'labels']
/** Hides the fields that change by themselves. */
const VOLATILE = { version: 0, updated_at: 0, counters: 0, next_at: 0 }
const ACCOUNT = '123456789012'

const jq = { name: 'jq', version: '1.1.0', config: { expression: '.' } }
const filter = { match: { type: ['placed'], source: ['shop'] } }
const link = {
  paused: true,
  remote: { urls: [server], queue: 'jobs', credentials: { token: operator } },
}
const RESOURCES = {
  'queues/dead': {},
  'queues/jobs': { dead_letter: { queue: 'dead', max_receives: 3 }, retention_seconds: null },
  'queues/pushed': { push: { url: `${server}/hook`, paused: true } },
  'queues/jobs/policy': { statements: [{ principals: ['user/ann'], actions: ['queue:send'] }] },
  'topics/orders': {},
  'topics/audit': {},
  'topics/orders/subscriptions/one': { filter, plugin: jq, to: { queue: 'jobs' } },
  'topics/orders/subscriptions/two': {
    plugins: [jq, jq],
    to: { destinations: { a: { queue: 'jobs' }, b: { topic: 'audit' } } },
  },
  'schedules/daily': { cron: '0 9 1 1 *', to: { queue: 'dead' }, event: { type: 'due', data: 1 } },
  'links/out': {
    on_failure: 'stop',
    ...link,
    direction: 'outbound',
    local: { topic: 'orders' },
    filter,
    plugins: [jq],
  },
  'links/in': { ...link, direction: 'inbound', local: { queue: 'dead' } },
  'policies/readers': { statements: [{ actions: ['queue:get'], resources: ['*'] }] },
  'teams/sales': { policies: ['readers'] },
  'users/ann': { teams: ['sales'], limits: { connections: 5, requests_per_second: 9 } },
  [`accounts/${ACCOUNT}`]: { display_name: 'Shop', limits: { queues: 5 } },
  'notifiers/hook': { webhook: { url: `${server}/hook` } },
  'notifiers/inside': { topic: 'audit' },
  'alarms/backlog': { metric: 'queue.ready', threshold: 100 },
}

let tab, page

const isObject = (value) => typeof value === 'object' && value !== null
const mapValues = (object, change) =>
  Object.fromEntries(Object.entries(object).map(([name, value]) => [name, change(value, name)]))

/** A resource with the newer fields in each of its objects. */
function withNewer(value, name) {
  if (!isObject(value) || OPAQUE.includes(name)) return value
  if (Array.isArray(value)) return value.map((item) => withNewer(item))
  return { ...(name !== 'destinations' && NEWER), ...mapValues(value, withNewer) }
}

function withoutNewer(value) {
  return JSON.parse(JSON.stringify(value), (name, inner) => (name in NEWER ? undefined : inner))
}

/** The newer fields in a value, by their paths. `plugin` is another way to write `plugins`. */
function newerIn(value, path = '') {
  if (!isObject(value)) return {}
  const each = Object.entries(value).map(([name, inner]) => {
    const own = `${path}/${name === 'plugin' ? 'plugins/0' : name}`
    return name in NEWER ? { [own]: inner } : newerIn(inner, own)
  })
  return Object.assign({}, ...each)
}

const isUpdate = (request) =>
  request.method() === 'PUT' || (request.method() === 'POST' && request.url().endsWith('/changes'))

async function actAsNewerBroker(route) {
  const request = route.request()
  const hasSettings = isUpdate(request) || /\/(dry-run|preview)$/.test(request.url())
  const postData = hasSettings ? withoutNewer(request.postDataJSON()) : undefined
  const response = await route.fetch({ postData, timeout: 0 })
  const isJson = response.headers()['content-type']?.startsWith('application/json')
  if (!isJson) return route.fulfill({ response })
  const json = await response.json()
  const add = (one) => (one.name && 'version' in one ? withNewer(one) : one)
  await route.fulfill({
    response,
    json: json.items ? { ...json, items: json.items.map(add) } : add(json),
  })
}

const click = (name) => page.getByRole('button', { name, exact: true }).click()
const field = (label) => page.getByLabel(new RegExp(`^\\s*${label}`)).first()

async function go(hash) {
  await page.goto(`${server}/console/#/${hash}`)
  await page.reload()
}

/** Runs an action, and returns the body of the update that it causes. */
async function update(action) {
  const responses = []
  const record = (response) => isUpdate(response.request()) && responses.push(response)
  page.on('response', record)
  try {
    // The wait for the response starts afterwards, so that it does not hide why an action fails.
    await action()
    if (responses.length === 0) await page.waitForResponse(record)
  } catch (error) {
    throw new Error(`${error.message}\n${await page.locator('main').innerText()}`, { cause: error })
  } finally {
    page.off('response', record)
  }

  const [response] = responses
  assert.ok(response.ok(), await response.text())
  return response.request().postDataJSON()
}

/** Checks that an action keeps the newer fields of a resource, and makes exactly these changes. */
async function assertUpdates(resource, changes, action) {
  const settings = async () => ({ ...(await api('GET', resource)), ...VOLATILE })
  const stored = await settings()
  const sent = await update(action)
  assert.deepEqual(newerIn(sent), newerIn(withNewer(stored)))
  const json = (value) => JSON.parse(JSON.stringify(value))
  assert.deepEqual(json(await settings()), json({ ...stored, ...changes }))
}

/** Opens a form, runs the steps, and saves. */
const edit = (resource, hash, changes, ...steps) =>
  assertUpdates(resource, changes, async () => {
    await go(hash)
    for (const step of steps) await step()
    await click('Save')
  })

const fill = (label, value) => () => field(label).fill(value)
const choose = (label, value) => () => field(label).selectOption(value)
const openDialog = () => click('Edit')

before(async () => {
  for (const [path, body] of Object.entries(RESOURCES)) await api('PUT', path, body)
  tab = await open()
  page = tab.page
  await page.route(`${server}/v1/**`, actAsNewerBroker)
  await page.goto(`${server}/console/`)
  await field('Token').fill(operator)
  await click('Sign in')
  await page.getByRole('button', { name: 'Sign out' }).waitFor()
})

after(async () => {
  await page?.unrouteAll({ behavior: 'ignoreErrors' })
  await close()
})

test('the settings of queues and topics', async () => {
  const changes = { retention_seconds: 600 }
  await edit('queues/jobs', 'queues/jobs?tab=settings', changes, fill('Retention', '600'))
  await edit('topics/orders', 'topics/orders?tab=settings', changes, fill('Retention', '600'))
})

test('the buttons that pause, resume and disable', async () => {
  const press = (resource, name, changes) =>
    assertUpdates(resource, changes, () => go(resource).then(() => click(name)))
  await press('queues/jobs', 'Pause', { paused: true })
  const { push } = await api('GET', 'queues/pushed')
  await press('queues/pushed', 'Resume', { push: { ...push, paused: false } })
  await press('links/out', 'Resume', { paused: false })
  const disable = (resource, hash, name) =>
    assertUpdates(resource, { enabled: false }, async () => {
      await go(hash)
      await page.getByRole('checkbox', { name }).click()
    })
  await disable('schedules/daily', 'schedules', 'daily')
  await disable('alarms/backlog', 'alarms?tab=rules', 'backlog')
})

test('subscriptions, with their filters, stages and destinations', async () => {
  const steps = [() => click('Settings'), () => page.getByLabel('Pause and park').check()]
  for (const name of ['one', 'two']) {
    const resource = `topics/orders/subscriptions/${name}`
    await edit(resource, `topics/orders/${name}`, { paused: true }, ...steps)
  }
})

test('a change of a filter', async () => {
  const resource = 'topics/orders/subscriptions/one'
  const stored = withNewer(await api('GET', resource))
  await go('topics/orders/one/change')
  await field('Filter policy').fill('{"type": ["paid"]}')
  const sent = await update(() => click('Switch at once'))
  assert.deepEqual(newerIn(sent.members[0].config), newerIn(stored))
  const expected = { match: { type: ['paid'] }, scope: 'attributes' }
  assert.deepEqual((await api('GET', resource)).filter, expected)
})

test('a change of a pipeline', async () => {
  const resource = 'topics/orders/subscriptions/two'
  const stored = withNewer(await api('GET', resource))
  await go('topics/orders/two/change')
  await field('jq expression').fill('{a: 1}')
  const sent = await update(() => click('Switch at once'))
  assert.deepEqual(newerIn(sent.members[0].config), newerIn(stored))
})

test('links', async () => {
  for (const resource of ['links/out', 'links/in']) {
    await edit(resource, resource, { max_per_second: 7 }, openDialog, fill('Rate limit', '7'))
  }
})

test('a schedule that changes its timing and its kind of destination', async () => {
  const changes = { cron: undefined, every_seconds: 60, to: { topic: 'audit' } }
  const steps = [() => field('At intervals').check(), choose('To', 'topic'), fill('Name', 'audit')]
  await edit('schedules/daily', 'schedules?schedule=daily', changes, ...steps)
})

test('users, teams and accounts', async () => {
  const limits = { requests_per_second: 9 }
  await edit('users/ann', 'access?user=ann', { limits }, fill('Connections', ''))
  const viewer = () => field('viewer').check()
  const policies = ['readers', 'viewer']
  await edit('teams/sales', 'access?tab=teams&team=sales', { policies }, viewer)
  const hash = `access?tab=accounts&edit=${ACCOUNT}`
  await edit(`accounts/${ACCOUNT}`, hash, { limits: { queues: 6 } }, fill('Queues', '6'))
})

test('policies', async () => {
  await edit('policies/readers', 'access?tab=policies&policy=readers', {})
  await edit('queues/jobs/policy', 'queues/jobs?tab=access', {}, openDialog)
})

test('alarms and notifiers', async () => {
  const hash = 'alarms?tab=rules&alarm=backlog'
  await edit('alarms/backlog', hash, { threshold: 5 }, fill('Threshold', '5'))
  const notifier = (name, ...rest) =>
    edit(`notifiers/${name}`, `alarms?tab=notifiers&notifier=${name}`, ...rest)
  const url = `${server}/other`
  await notifier('hook', { webhook: { url } }, fill('URL', url))
  await notifier('inside', {})
  const steps = [choose('Kind', 'queue'), fill('Queue', 'dead')]
  await notifier('inside', { topic: undefined, queue: 'dead' }, ...steps)
})

test('a notifier can be saved after its test, which saves it too', async () => {
  await go('alarms?tab=notifiers&notifier=inside')
  await update(() => click('Save and test'))
  assert.deepEqual(newerIn(await update(() => click('Save'))), newerIn(NEWER))
  await tab.assertClean()
})
