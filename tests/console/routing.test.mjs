// Changes of routing under traffic, beside a project file. The tests build on each other.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { after, afterEach, before, test } from 'node:test'

import { ask, close, open, server } from './browser.mjs'
import { runProject } from './project.mjs'

const operator = readFileSync(process.env.MILLRACE_OPERATOR_TOKENS, 'utf8').trim()
const api = (method, path, body, headers) =>
  ask(method, `/v1/${path}`, body, { authorization: `Bearer ${operator}`, ...headers })

const SUBSCRIPTION = 'topics/orders/subscriptions/by-size'
const rule = (limit) => `to(if .total > ${limit} then "large" else "small" end)`
const file = (limit) => `project: orders
topics: {orders: {}}
queues: {orders-large: {}, orders-small: {}}
subscriptions:
  orders/by-size:
    jq: '${rule(limit)}'
    destinations: {large: orders-large, small: orders-small}
`

let tab, page, traffic
let published = 0

const project = (text, ...words) => runProject(text, words, { token: operator })

/** Publishes orders whose totals are 40, 250 and 2,000 in turn. */
function publish(count, more = {}, attributes = {}) {
  const order = () => {
    const number = published++
    const data = { total: [40, 250, 2_000][number % 3], ...more }
    return { specversion: '1.0', id: `o${number}`, source: '/', type: 'order', data, ...attributes }
  }
  const headers = { 'content-type': 'application/cloudevents-batch+json' }
  return api('POST', 'topics/orders/messages', Array.from({ length: count }, order), headers)
}

/** Publishes until the returned function is called. */
function keepPublishing(more) {
  let isOn = true
  const done = (async () => {
    while (isOn) await Promise.all([publish(9, more), new Promise((end) => setTimeout(end, 200))])
  })()
  return () => ((isOn = false), done)
}

const go = (hash) => page.goto(`${server}/console/#/${hash}`)
const button = (name, within = page) => within.getByRole('button', { name, exact: true })
const region = (name) => page.getByRole('region', { name })
const dialog = () => page.getByRole('dialog')
const shows = (text, within = page) => within.getByText(text).first().waitFor()
const expression = () => page.getByLabel('jq expression')
const version = (number) => page.getByRole('listitem', { name: `Version ${number}`, exact: true })
const running = async () => (await api('GET', SUBSCRIPTION)).plugin.config.expression
const ready = async (queue) => (await api('GET', `queues/${queue}`)).counters.ready

async function signIn(token) {
  tab = await open()
  page = tab.page
  await page.goto(`${server}/console/`)
  await page.getByLabel('Token').fill(token)
  await button('Sign in').click()
  await page.getByRole('button', { name: 'Sign out' }).waitFor()
}

/** Clicks the primary action, and returns the options of the change that it requests. */
async function startRollout() {
  const sent = page.waitForRequest(
    (request) => request.method() === 'POST' && request.url().endsWith('/changes'),
  )
  await button('Start rollout').click()
  return (await sent).postDataJSON().rollout
}

/** Types an expression, and returns the verdict, which must equal that of `millrace plan`. */
async function editAndPlan(jq, exitCode = 0) {
  const reviewed = page.waitForResponse((response) => {
    const body = response.request().postData()
    return response.ok() && !!body?.includes('"review"') && body.includes(JSON.stringify(jq))
  })
  await expression().fill(jq)
  const { verdict } = await (await reviewed).json()

  const text = file(0).replace(rule(0), jq)
  const { verdicts } = await runProject(text, ['plan'], { token: operator, exitCode })
  // A plan names the members, and leaves out their reports, the paths and the reason's code.
  delete verdict.members
  delete verdict.rollout.reason
  delete verdict.impact.paths
  assert.deepEqual(verdicts, [{ ...verdict, resources: ['subscription/orders/by-size'] }])
  return verdict
}

before(async () => {
  await project(file(1000), 'apply')
  await publish(300)
  await api('PUT', 'users/ann', { policies: ['developer'] })
  await signIn((await api('POST', 'users/ann/keys', {})).token)
})
afterEach(async () => {
  await traffic?.()
  await tab.assertClean()
})
after(close)

test('the page shows the routing and its project, without loading the editor', async () => {
  const loaded = []
  page.on('request', (request) => loaded.push(request.url()))
  await go('topics/orders/by-size')
  await shows('Version 1', region('Routing'))
  assert.equal(await region('Routing').locator('pre').textContent(), rule(1000))
  await shows('orders-large', region('Routing'))
  await shows('Managed by project orders')
  assert.ok(!loaded.some((url) => /(editor|lines)\.js/.test(url)), loaded.join())
})

test('an error is marked at its position, and typing triggers no shortcut', async () => {
  await page.getByRole('link', { name: 'Edit', exact: true }).click()
  await expression().fill('')
  await expression().pressSequentially('.gp / 2 |\n lenght')
  await shows('line 2, column 2: unknown function lenght/0')
  assert.equal(await page.locator('.cm-lintRange-error').textContent(), 'lenght')
  assert.ok(await button('Start rollout').isDisabled())
  assert.equal(await dialog().count(), 0)
  await button('Discard changes').click()
  await shows('Change the version to roll it out')
})

test('the fix of the README: edit, backtest, rollout, promotion and redo', async () => {
  // A worker has processed 30 small orders, of which 15 were misrouted.
  const { messages } = await api('POST', 'queues/orders-small/receive', { max: 30 })
  await api('POST', 'queues/orders-small/ack', { receipts: messages.map((one) => one.receipt) })
  const planned = (await editAndPlan(rule(100))).rollout.options
  await page.getByRole('row', { name: 'orders-large 100 200 +100 0 0' }).waitFor()
  traffic = keepPublishing()
  await region('Recent events')
    .getByRole('button', { name: /orders-small.*orders-large/ })
    .first()
    .waitFor()
  await page.getByRole('button', { name: /move from orders-small to orders-large/ }).click()
  await shows('Event 2, accepted', region(/^Examples/))
  await shows('A canary gets 10 %, 50 %, 100 % of the events')
  await tab.assertAccessible()
  await tab.assertFits(390)
  await tab.assertFits(1280)
  await page.getByLabel('Reason').fill('<i>Large</i> starts at 100')
  assert.deepEqual(await startRollout(), planned)

  const rollout = region('Rollout of version 2')
  await shows('It handles 10 % of the events', rollout)
  await shows('rolls back above 1%', rollout)
  await shows(/Next: it is widened to 50 % in/, rollout)
  await tab.assertAccessible()
  await button('Widen to 50 %').click()
  await shows(/Next: it is widened to 100 %/, rollout)
  await button('Promote').click()
  await button('Promote', dialog()).click()
  await shows('Version 2 handles all events since')
  await shows('ann', version(2))
  await shows('<i>Large</i> starts at 100', version(2))

  await button('Redo earlier events').click()
  await shows('Left wrong where a message no longer waits: 15', dialog())
  await button('Cancel', dialog()).click()
  await button('Redo events').click()
  await shows('Left wrong where a message no longer waits: 15', dialog())
  await tab.assertAccessible()
  await button('Redo', dialog()).click()
  await shows('The redo has corrected', dialog())
  await traffic()
  assert.equal(await ready('orders-small'), published / 3 - 15)
  assert.equal(await ready('orders-large'), (published * 2) / 3 - 15)
  await page.keyboard.press('Escape')
})

test('the change is drift until its lines are in the project file', async () => {
  assert.equal((await project(file(1000), 'plan')).kept.length, 1)
  let text = 'project: orders\nqueues: {orders-large: {}, orders-small: {}}\n'
  for (const hash of ['topics/orders', 'topics/orders/by-size']) {
    await go(hash)
    await page.reload()
    await button('Lines for millrace.yaml').click()
    text += await page.getByRole('note').locator('pre').textContent()
  }
  assert.ok(text.includes(`jq: '${rule(100)}'`), text)
  await project(text, 'apply')
  const { changes, kept } = await project(text, 'plan', '--check')
  assert.deepEqual([changes, kept, await running()], [[], [], rule(100)])
})

test('a version that fails its backtest does not start, unless it is switched at once', async () => {
  await go('topics/orders/by-size/change')
  await editAndPlan(`if .total == 40 then error("small") else ${rule(100)} end`, 3)
  await shows(/events would fail, and the guard allows 1 %/)
  await shows('Failing at orders/by-size', region('Backtest'))
  assert.ok(await button('Start rollout').isDisabled())
  await page.getByRole('button', { name: /fail with jq_error/ }).click()
  await shows(/jq_error.*small/, region(/^Examples/))
  await page.getByText('Other rollouts').click()
  await page.getByLabel('Switch at once').check()
  await shows('This skips the backtest’s limits, the canary and the guard')
  assert.ok(await button('Switch at once').isEnabled())
  await page.getByLabel('Recommended').check()
})

test('a filter that would lose events needs consent', async () => {
  await page.getByLabel('Match on').selectOption('attributes')
  await page.getByLabel('Filter policy').fill('{"type": ["odrer"]}')
  const start = button('Start rollout').or(button('Switch at once'))
  for (const queue of ['orders-large', 'orders-small']) {
    await shows('no longer delivered', region('Backtest'))
    assert.ok(await start.isDisabled())
    await page.getByLabel(`Outage: queue ${queue} would lose all`).check()
  }
  await start.click({ trial: true })

  // The consent was for that filter only.
  await page.getByLabel('Filter policy').fill('{"type": ["ordre"]}')
  await shows('no longer delivered', region('Backtest'))
  assert.ok(await start.isDisabled())
  await button('Discard changes').click()
})

test('a version that fails on new events is rolled back, with nothing parked', async () => {
  const queued = async () => (await ready('orders-small')) + (await ready('orders-large'))
  const lacking = published - (await queued())
  await expression().fill(`if .gift then error("gift") else ${rule(100)} end`)
  await startRollout()
  await region('Rollout of version 3').waitFor()
  traffic = keepPublishing({ gift: true })
  await shows('Version 3 was rolled back by the guard')
  await shows(/Rolled back by the guard: it failed on \d+ of/, version(3))
  await traffic()
  const { items } = await api('GET', `${SUBSCRIPTION}/parked`)
  assert.deepEqual([items, await queued(), await running()], [[], published - lacking, rule(100)])
})

test('any two versions are compared, and a rollback asks first', async () => {
  await button('Compare', version(3)).click()
  await region('Versions').getByLabel(/^From/).selectOption('Version 1')
  const difference = page.getByLabel('Difference: − version 1, + version 3')
  assert.equal(await difference.locator('.cm-deletedLine').textContent(), rule(1000))
  await button('Roll back to this', version(1)).click()
  await shows('Version 1 will handle all events at once, in place of version 2', dialog())
  await tab.assertAccessible()
  assert.equal(await running(), rule(100))
  await button('Run version 1').click()
  await shows('in force', version(1))
  assert.equal(await running(), rule(1000))
})

test('a version that someone else deploys meanwhile is not replaced unseen', async () => {
  await go('topics/orders/by-size/change')
  await expression().fill(rule(7))
  const plugin = { name: 'jq', version: '1.1.0', config: { expression: rule(100) } }
  await api('POST', `${SUBSCRIPTION}/deployments`, { plugin })
  await shows('Their change, which yours would replace')
  assert.ok(await button('Start rollout').isDisabled())
  await button('Keep my version').click()
})

test('with few partition keys, the rollout is still that of apply', async () => {
  await publish(201, {}, { partitionkey: 'one' })
  const planned = (await editAndPlan(rule(8))).rollout.options
  await shows('A canary could miss all partition keys')
  assert.deepEqual(await startRollout(), planned)
  await shows('It handles all events')
})

test('a user without the right sees why each action is unavailable', async () => {
  await api('PUT', 'users/bob', { policies: ['viewer'] })
  await signIn((await api('POST', 'users/bob/keys', {})).token)
  await go('topics/orders/by-size')
  await shows(/You cannot change this:.*subscription:put/)
  for (const name of ['Stop', 'Promote', 'Settings', 'Roll back to this']) {
    assert.ok(await button(name).first().isDisabled(), name)
  }
  await shows(/Unknown events that need `topic:peek`.*: [1-9]/, region('Impact by queue'))
  await go('topics/orders/by-size/change')
  await shows(/You cannot change this:.*subscription:put/, region(/^Rollout$/))
  await shows(/topic:peek/, region('Recent events'))
  await go('topics/orders?tab=webhook')
  await shows(/You cannot change this:.*topic:publish/)
  assert.ok(await button('Accept webhooks').isDisabled())
})
