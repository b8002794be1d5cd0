// Checks the recipes, which `run` has written to this folder, against `MILLRACE_SERVER`.

import assert from 'node:assert/strict'
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { buildSync } from 'esbuild'
import { Client } from 'millrace'

const node = (...words) => execFileSync(process.execPath, words, { encoding: 'utf8' })

async function until(condition) {
  while (!(await condition())) await setTimeout(50)
}

async function freePort() {
  const server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address()
  await once(server.close(), 'close')
  return port
}

test('the tests of the README pass in Jest, and so does one with fake timers', () => {
  writeFileSync('timers.test.js', `
    jest.useFakeTimers()
    const { Client } = require('millrace')
    test('an idle worker stops', async () => {
      const client = new Client()
      await client.request('PUT', '/v1/queues/idle', { body: {} })
      const worker = client.queue('idle').work(() => {})
      const ended = worker.run()
      while (!worker.connected) await client.flush()
      await client.close()
      await ended
    }, 60_000)`)
  const report = JSON.parse(node('node_modules/jest/bin/jest.js', '--runInBand', '--json'))
  assert.deepEqual([report.numPassedTests, report.numTotalTests], [3, 3])
})

test('the Express server is healthy, works on both queues, and ends on SIGTERM', async (t) => {
  const client = new Client()
  const paths = ['/v1/queues/mail', '/v1/queues/reminders']
  for (const path of paths) await client.request('PUT', path, { body: {} })
  const env = { ...process.env, HOST: '127.0.0.1', PORT: await freePort() }
  const url = `http://${env.HOST}:${env.PORT}`
  const stdio = ['ignore', 'pipe', 'inherit']
  const server = spawn(process.execPath, ['server.js'], { env, stdio })
  t.after(() => server.kill('SIGKILL'))
  let output = ''
  server.stdout.on('data', (it) => (output += it))
  await until(() => fetch(`${url}/health`).then((it) => it.ok, () => false))
  const headers = { 'content-type': 'application/json' }
  const body = JSON.stringify({ email: 'bob@example.com' })
  assert.equal((await fetch(`${url}/orders`, { method: 'POST', headers, body })).status, 202)
  await client.queue('reminders').send({ email: 'eve@example.com' })
  await until(() => output.includes('mailing bob') && output.includes('mailing eve'))
  server.kill('SIGTERM')
  assert.deepEqual(await once(server, 'exit'), [0, null])
  for (const path of paths) {
    const { counters } = await client.request('GET', path)
    assert.deepEqual([counters.ready, counters.leased], [0, 0])
  }
})

test('threads handle their messages, fail the bad one, and end on SIGTERM', async (t) => {
  const client = new Client()
  const path = '/v1/queues/hashes'
  await client.request('PUT', path, { body: { retry_seconds: [600] } })
  for (const data of [{ text: 'a' }, {}, { text: 'b' }]) await client.queue('hashes').send(data)

  const program = spawn(process.execPath, ['threads.js'], { stdio: ['ignore', 'pipe', 'ignore'] })
  t.after(() => program.kill('SIGKILL'))
  let output = ''
  program.stdout.on('data', (text) => (output += text))
  await until(async () => (await client.request('GET', path)).counters.delayed)

  program.kill('SIGTERM')
  assert.deepEqual(await once(program, 'close'), [0, null])
  const { counters } = await client.request('GET', path)
  assert.deepEqual([counters.ready, counters.leased, counters.delayed], [0, 0, 1])
  assert.equal(output.match(/^hashed /gm).length, 2)
})

for (const [format, extension] of [['cjs', 'cjs'], ['esm', 'mjs']]) {
  test(`a minified ${format} bundle keeps its traces, error names and classes`, () => {
    writeFileSync('required.cjs', "module.exports = require('millrace')")
    // Outside this folder, where the bundle cannot find `node_modules`.
    const outfile = `../bundle.${extension}`
    const options = { bundle: true, minify: true, platform: 'node', mainFields: ['module', 'main'] }
    buildSync({ ...options, entryPoints: ['bundled.mjs'], format, outfile })
    assert.match(node(outfile), /^00-[\da-f]{32}-[\da-f]{16}-01\nNotFoundError\ntrue\n$/)
  })
}
