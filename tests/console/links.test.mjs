// Links between two brokers, which require the same operator token. The tests build on each other.
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { createInterface } from 'node:readline'
import { after, before, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'

import { ask, close, open, server } from './browser.mjs'

const operator = readFileSync(process.env.MILLRACE_OPERATOR_TOKENS, 'utf8').trim()
const headers = { authorization: `Bearer ${operator}`, 'content-type': 'application/json' }
const folder = mkdtempSync(`${tmpdir()}/console-`)
let broker, remote, tab, page

const api = (method, path, body) => ask(method, `/v1/${path}`, body, headers)
const go = (hash) => page.goto(`${server}/console/#/${hash}`)
const click = (name) => page.getByRole('button', { name, exact: true }).click()
const fill = (label, value) => page.getByLabel(new RegExp(`^${label}`)).fill(value)
const shows = (selector, hasText) => page.locator(selector, { hasText }).first().waitFor()

async function save() {
  await click('Save')
  await page.getByRole('dialog').waitFor({ state: 'detached' })
}

async function signIn(token) {
  await fill('Token', token)
  await click('Sign in')
}

async function startRemote() {
  const args = [
    'serve',
    '--data',
    folder,
    '--listen',
    '127.0.0.1:0',
    '--peer-listen',
    '127.0.0.1:0',
  ]
  broker = spawn(process.env.MILLRACE_BIN, args, { stdio: ['ignore', 'pipe', 'ignore'] })
  for await (const line of createInterface(broker.stdout)) {
    remote = line.match(/listening on (http:\S+)/)?.[1]
    if (remote) break
  }
  assert.ok(remote, 'the remote broker has ended')
  for (let left = 600; left > 0 && !(await fetch(`${remote}/readyz`)).ok; left--) await sleep(100)
  const response = await fetch(`${remote}/v1/queues/inbox`, { method: 'PUT', headers, body: '{}' })
  assert.ok(response.ok, await response.text())
}

before(async () => {
  await startRemote()
  await api('PUT', 'topics/orders', {})
  await api('PUT', 'queues/returned', { max_entries: 100, overflow: 'drop_oldest' })
  const event = { specversion: '1.0', id: '1', source: 'shop', type: 'order.placed' }
  const type = { 'content-type': 'application/cloudevents+json' }
  await ask('POST', '/v1/topics/orders/messages', event, { ...headers, ...type })
  tab = await open()
  page = tab.page
  await go('links')
  await signIn(operator)
})

after(async () => {
  await close()
  const ended = once(broker, 'exit')
  if (broker.kill('SIGKILL')) await ended
  rmSync(folder, { recursive: true, force: true })
})

test('a link with a wrong token shows the cause, and delivers once it is corrected', async () => {
  await click('New link')
  await fill('Name', 'to-west')
  await page.getByLabel('Destination type').selectOption('queue')
  await fill('Local topic', 'orders')
  await fill('Remote queue', 'inbox')
  await fill('Node URLs', remote)
  await fill('Token', 'wrong-token-0123456789')
  await page.getByLabel('Also send the events').check()
  await save()
  await shows('.trouble.bad', 'Failing')
  await shows('.trouble.bad', (await api('GET', 'links/to-west')).counters.error.detail)
  await tab.assertAccessible()
  await go('topology')
  await page.locator('.part.bad', { hasText: 'to-west' }).click()
  await click('Edit')
  await fill('Token', operator)
  await save()
  await shows('.figure', /Transferred\s*1\b/)
})

test('pausing and editing keep the other settings and the credentials', async () => {
  const { start, remote: stored } = await api('GET', 'links/to-west')
  await click('Pause')
  await shows('main .tag', 'Paused')
  await click('Edit')
  await fill('Node URLs', `${remote}/other`)
  await shows('dialog', 'Enter the credentials again')
  await fill('Node URLs', stored.urls[0])
  await fill('Rate limit', '50')
  await save()
  const now = await api('GET', 'links/to-west')
  assert.deepEqual(
    [now.start, now.remote, now.paused, now.max_per_second],
    [start, stored, true, 50],
  )
  await click('Resume')
  await shows('main .tag', 'Running')
})

test('an inbound link appears in the topology and the audit log, and can be deleted', async () => {
  await go('links')
  await click('New link')
  await fill('Name', 'from-west')
  await page.getByLabel('Direction').selectOption('inbound')
  await fill('Local queue', 'returned')
  await fill('Remote queue', 'inbox')
  await fill('Node URLs', remote)
  await fill('Token', operator)
  const dropping = page.getByLabel('Let a full drop_oldest queue')
  await dropping.check()
  await save()
  await shows('main .tag', 'Running')
  assert.equal((await api('GET', 'links/from-west')).drop_oldest, true)
  await click('Edit')
  assert.ok(await dropping.isChecked())
  await dropping.uncheck()
  await save()
  assert.equal((await api('GET', 'links/from-west')).drop_oldest, false)
  await go('topology')
  const left = async (hasText) => (await page.locator('.part', { hasText }).boundingBox()).x
  assert.ok((await left('from-west')) < (await left('returned')))
  assert.ok((await left('to-west')) > (await left('orders')))
  assert.equal(await page.locator('.part.remote', { hasText: new URL(remote).host }).count(), 2)
  await go('access?tab=audit')
  await page.getByRole('link', { name: 'link/from-west' }).first().click()
  await click('Edit')
  await click('Delete link')
  await fill('Type from-west', 'from-west')
  await click('Delete')
  await shows('.row-link', 'to-west')
  assert.deepEqual(await page.locator('.row-link').allInnerTexts(), ['to-west'])
})

test('the topology works without link:list', async () => {
  const statements = [{ effect: 'deny', actions: ['link:*'], resources: ['*'] }]
  await api('PUT', 'policies/no-links', { statements })
  await api('PUT', 'users/ann', { policies: ['viewer', 'no-links'] })
  await click('Sign out')
  await signIn((await api('POST', 'users/ann/keys', {})).token)
  await shows('main', /Permission denied|No links yet/)
  await go('topology')
  await shows('.part', 'orders')
  assert.equal(await page.locator('.part').count(), 1)
  await tab.assertClean()
})
