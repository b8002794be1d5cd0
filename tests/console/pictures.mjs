// Follows the tutorial, and takes each of its pictures at the place where it stands.
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, resolve } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'

import { ask, close, open, server } from './browser.mjs'

const ROOT = fileURLToPath(new URL('../..', import.meta.url))
const START = `${ROOT}/broker/docs/start`
const BINARY = resolve(process.env.MILLRACE_BIN ?? `${ROOT}/target/debug/millrace`)
const DONE = '--- done'

/** For each picture: its page, its height, and a text that shows that the page is complete. */
const VIEWS = {
  topology: ['topology', 530, 'books-failed'],
  'dead-letters': ['queues/books-failed', 860, 'the carrier is down'],
  versions: ['topics/books/by-size', 1240, 'rolled back'],
  change: ['topics/orders/by-size/change', 1080, 'Run again'],
  rollout: ['changes', 920, 'Both routings ran'],
}

const rule = (limit) => `to(if .total > ${limit} then "large" else "small" end)`

async function take(name, prepare) {
  const [hash, height, text] = VIEWS[name]
  const { page } = await open({ viewport: { width: 1280, height } })
  await page.goto(`${server}/console/#/${hash}`)
  await prepare?.(page)
  await page.getByText(text).first().waitFor()
  // Figures and charts load after the page.
  await page.waitForTimeout(3_000)
  await page.screenshot({ path: `${START}/images/${name}.png` })
  await page.context().close()
}

async function followTutorial() {
  const cwd = mkdtempSync(`${tmpdir()}/tutorial-`)
  const env = { ...process.env, PATH: `${dirname(BINARY)}:${process.env.PATH}` }
  // The commands come on a descriptor of their own, so that none of them can read the others.
  const stdio = ['ignore', 'pipe', 'inherit', 'pipe']
  const shell = spawn('bash', ['-ec', 'while read -rd "" block <&3; do eval "$block"; done'], {
    cwd,
    env,
    stdio,
  })
  const lines = createInterface({ input: shell.stdout })[Symbol.asyncIterator]()
  const text = readFileSync(`${START}/tutorial.md`, 'utf8')
  const parts = /^```sh\n(.*?)^```|\(images\/([\w-]+)\.png\)/gms
  for (const [, commands, picture] of text
    .replaceAll('http://127.0.0.1:7440', server)
    .matchAll(parts)) {
    if (picture) {
      await take(picture)
      continue
    }
    shell.stdio[3].write(`${commands}echo '${DONE}'\0`)
    for (let line; line?.value !== DONE;) {
      line = await lines.next()
      assert.ok(!line.done, `these commands failed:\n${commands}`)
    }
  }
  shell.stdio[3].end()
  rmSync(cwd, { recursive: true })
}

/** The README's fix, with enough orders for a canary. */
async function changeOrders() {
  const destinations = { large: { queue: 'orders-large' }, small: { queue: 'orders-small' } }
  const plugin = { name: 'jq', version: '1.1.0', config: { expression: rule(1000) } }
  for (const { queue } of Object.values(destinations)) await ask('PUT', `/v1/queues/${queue}`, {})
  await ask('PUT', '/v1/topics/orders', {})
  await ask('PUT', '/v1/topics/orders/subscriptions/by-size', { plugin, to: { destinations } })
  const orders = Array.from({ length: 300 }, (_, at) => ({
    order: 1000 + at,
    total: [40, 250, 2_000, 75, 640][at % 5],
    country: ['DE', 'FR', 'US'][at % 3],
  }))
  await ask('POST', '/v1/topics/orders/messages?split=true', orders, { 'ce-type': 'order.placed' })
  await take('change', (page) => page.getByLabel('jq expression').fill(rule(100)))

  plugin.config.expression = rule(100)
  const config = { plugin, to: { destinations } }
  const { number } = await ask('POST', '/v1/changes', {
    members: [{ topic: 'orders', subscription: 'by-size', config }],
    rollout: { steps: [10, 50, 100], guard: { seconds: 60 }, fallback: true },
    reason: 'Large orders start at 100',
  })
  await ask('POST', '/v1/topics/orders/messages?split=true', orders, { 'ce-type': 'order.placed' })
  await take('rollout', (page) => page.getByRole('link', { name: `Change ${number}` }).click())
}

await followTutorial()
await changeOrders()
await close()
