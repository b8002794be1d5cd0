// The five tasks for which the console was made, on three nodes. None takes more than three clicks.
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { after, before, test } from 'node:test'

const CLICKS_MAX = 3
const START_MAX = 60_000
const binary = process.env.MILLRACE_BIN
const plugin = new URL('../../plugins/guests/dist/content-router.wasm', import.meta.url)
const folder = mkdtempSync(`${tmpdir()}/console-`)
const nodes = []
let ask, close, page, server

/** Ports below the ephemeral range, which no other socket gets before the nodes bind them. */
async function freePorts(count) {
  const ports = []
  for (let port = 20_000 + (process.pid % 9_000); ports.length < count; port += 1) {
    const probe = createServer().listen(port, '127.0.0.1')
    try {
      await once(probe, 'listening')
    } catch (error) {
      if (error.code === 'EADDRINUSE') continue
      throw error
    }
    await new Promise((done) => probe.close(done))
    ports.push(port)
  }
  return ports
}

async function isReady(address) {
  const end = Date.now() + START_MAX
  while (Date.now() < end) {
    const answer = await fetch(`http://${address}/readyz`).catch(() => undefined)
    if (answer?.ok) return true
    await new Promise((done) => setTimeout(done, 200))
  }
  return false
}

before(async () => {
  const ports = await freePorts(6)
  const clients = ports.slice(0, 3).map((port) => `127.0.0.1:${port}`)
  const peers = ports.slice(3).map((port) => `127.0.0.1:${port}`)
  const members = peers.map((address, at) => `${at + 1}=${address}`).join(',')
  for (const [at, address] of clients.entries()) {
    const log = openSync(`${folder}/${at + 1}.log`, 'w')
    const words = ['serve', '--data', `${folder}/${at + 1}`, '--node', String(at + 1)]
    words.push('--listen', address, '--peer-listen', peers[at], '--cluster', members)
    words.push('--groups', '1')
    nodes.push(spawn(binary, words, { stdio: ['ignore', log, log] }))
  }
  for (const [at, address] of clients.entries()) {
    assert.ok(await isReady(address), readFileSync(`${folder}/${at + 1}.log`, 'utf8'))
  }
  process.env.MILLRACE_SERVER = server = `http://${clients[0]}`
  // It reads the address when it is loaded.
  const browser = await import('./browser.mjs')
  ask = browser.ask
  close = browser.close
  page = (await browser.open()).page
  await page.addInitScript(() => {
    window.clicks = 0
    // A button that the keyboard presses is no click.
    addEventListener('click', (event) => (window.clicks += event.detail > 0 ? 1 : 0), true)
  })
  await page.goto(server)
})

after(async () => {
  await close?.()
  const running = nodes.filter((node) => node.exitCode === null && node.signalCode === null)
  const ended = running.map((node) => once(node, 'exit'))
  running.forEach((node) => node.kill('SIGKILL'))
  await Promise.all(ended)
  rmSync(folder, { recursive: true, force: true })
})

/** Does a task, and counts what the hand does. */
async function task(name, steps) {
  await page.evaluate(() => (window.clicks = 0))
  await steps()
  const clicks = await page.evaluate(() => window.clicks)
  console.log(`${name}: ${clicks} clicks`)
  assert.ok(clicks <= CLICKS_MAX, `${clicks} clicks`)
}

const button = (name) => page.getByRole('button', { name, exact: true })
const shows = (text) => page.getByText(text).first().waitFor()

/** Opens a thing by its name. */
async function find(name) {
  // A fast typist presses Enter before the names have loaded.
  let release
  const typed = new Promise((done) => (release = done))
  await page.route(/\/v1\/plugins\?/, (route) => typed.then(() => route.continue()), { times: 1 })
  await page.keyboard.press('/')
  await page.keyboard.type(name)
  await page.getByRole('option', { name }).first().waitFor()
  await page.keyboard.press('Enter')
  release()
  await page.getByRole('heading', { name }).first().waitFor()
}

test('a first look', async () => {
  await task('a first look', async () => {
    await button('Create an example').click()
    await page.getByRole('link', { name: /^example-large/ }).waitFor()
    await page.locator('path.flow').first().waitFor()
  })
  await button('Remove the example').click()
  await shows('No topics or queues yet')
})

test('why does a queue grow?', async () => {
  await ask('PUT', '/v1/queues/mails', { max_entries: 1 })
  await ask('POST', '/v1/queues/mails/messages', {})
  await task('why does a queue grow', async () => {
    await find('mails')
    await shows('The queue rejects new events')
  })
})

test('why did an event not arrive?', async () => {
  await ask('PUT', '/v1/queues/orders-eu', {})
  await ask('PUT', '/v1/topics/orders', {})
  const large = { filter: { tags: ['large'] }, to: { queue: 'orders-eu' } }
  await ask('PUT', '/v1/topics/orders/subscriptions/large', large)
  const { messages } = await ask('POST', '/v1/topics/orders/messages', {})
  await task('why did an event not arrive', async () => {
    await page.keyboard.press('/')
    await page.keyboard.type(messages[0].id)
    await page.keyboard.press('Enter')
    await shows('What became of event 1')
    await shows('filtered out')
  })
})

test('a version is deployed safely', async () => {
  const headers = { 'content-type': 'application/wasm' }
  for (const version of ['1.0.0', '1.1.0']) {
    const address = `${server}/v1/plugins/content-router/versions/${version}`
    const stored = await fetch(address, { method: 'PUT', headers, body: readFileSync(plugin) })
    assert.equal(stored.status, 201, await stored.text())
  }
  const config = { rules: [{ data: { '/region': 'eu' }, to: ['eu'] }] }
  const to = { destinations: { eu: { queue: 'orders-eu' } } }
  const route = { plugin: { name: 'content-router', version: '1.0.0', config }, to }
  await ask('PUT', '/v1/topics/orders/subscriptions/route', route)
  // With less traffic, a version switches at once.
  await ask('POST', '/v1/topics/orders/messages?split=true', Array(200).fill({ region: 'eu' }))
  await task('a version is deployed safely', async () => {
    await find('content-router')
    await page.getByRole('link', { name: 'Deploy a version' }).click()
    await page.getByText(/\d unchanged/).waitFor()
    await button('Start rollout').click()
    await shows('It handles 10 % of the events')
  })
  const deployed = await ask('GET', '/v1/topics/orders/subscriptions/route')
  assert.deepEqual([deployed.plugin.version, deployed.canary.plugin.version], ['1.0.0', '1.1.0'])
})

test('a node is sick', async () => {
  // If the sick node led, a transfer would be refused until the others have elected a leader.
  await ask('POST', '/v1/cluster/transfer', { node: 2 })
  await page.goto(`${server}/console/#/`)
  nodes[2].kill('SIGKILL')
  await task('a node is sick', async () => {
    await page.getByRole('link', { name: 'Node 3 is unreachable' }).click()
    await page.getByRole('heading', { name: 'Cluster' }).waitFor()
    await button('Make leader').first().click()
    await shows('Transferring leadership to node 1')
  })
})

test('a dead node is not shown as a follower', async () => {
  await page.getByRole('row', { name: /^Group 0 .*unreachable$/ }).waitFor()
  await page.getByRole('row', { name: /Node 3 unreachable 127\.0\.0\.1:\d+/ }).waitFor()
})

test('the placement shows an unreachable node and the next steps, and can be resumed', async () => {
  await ask('POST', '/v1/cluster/balancing', { paused: true, replicas: 1 })
  await page.goto(`${server}/console/#/cluster`)
  const placement = page.getByRole('region', { name: 'Placement' })
  await placement.getByRole('row', { name: /Node 3.*unreachable/ }).waitFor()
  await placement.getByText('the group has 3 replicas and needs 1').waitFor()
  await button('Resume balancing').click()
  await placement.getByText('Recent steps').waitFor()
  const { balancing, history } = await ask('GET', '/v1/cluster/plan')
  assert.deepEqual([balancing.paused, history.at(-1).step.from], [false, [3]])
})

test('the copy limit is set and removed', async () => {
  for (const [typed, shown] of [
    ['25', '25 MiB/s'],
    ['', 'none'],
  ]) {
    await button('Set copy limit').click()
    await page.getByLabel('MiB per second').fill(typed)
    await button('Save').click()
    await shows(`Copy limit: ${shown}`)
  }
})

test('a replica move is cancelled after balancing is paused', async () => {
  // A real move of so little data would end before the click.
  const plan = await ask('GET', '/v1/cluster/plan')
  Object.assign(plan.groups[1], { joining: [1], leaving: [2] })
  await page.route('**/v1/cluster/plan', (route) => route.fulfill({ json: plan }))
  await button('Cancel move').click()
  await page.getByLabel('Also pause balancing').check()
  const sent = page.waitForRequest('**/v1/cluster/balancing/cancel')
  await button('Stop copying').click()
  assert.deepEqual((await sent).postDataJSON(), { group: 1 })
  assert.ok((await ask('GET', '/v1/cluster/plan')).balancing.paused)
})

test('a lost majority is one banner with the missing nodes and the runbook', async () => {
  nodes[1].kill('SIGKILL')
  for (const hash of ['cluster', '']) {
    await page.goto(`${server}/console/#/${hash}`)
    const banner = page.getByRole('alert').filter({ hasText: 'no leader' })
    for (const node of [2, 3]) {
      await banner.getByText(RegExp(`Node ${node} is unreachable 127\\.0\\.0\\.1:\\d+`)).waitFor()
    }
    await page.getByText(/No problems|has a leader without it/).waitFor({ state: 'hidden' })
    const pictures = process.env.MILLRACE_PICTURES
    if (pictures) await page.screenshot({ path: `${pictures}/lost-majority-${hash}.png` })
  }
  await page.getByRole('link', { name: 'Recover from a lost majority' }).click()
  await page.getByRole('heading', { name: 'Lost majority' }).waitFor()
})
