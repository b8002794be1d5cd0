// The console of a broker that has made its certificate itself.
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { createInterface } from 'node:readline'
import { after, before, test } from 'node:test'

import { close, open } from './browser.mjs'

const folder = mkdtempSync(`${tmpdir()}/console-`)
let broker, server

before(async () => {
  const words = ['serve', '--data', `${folder}/data`, '--operator-tokens', `${folder}/token`]
  words.push('--listen', '127.0.0.1:0', '--peer-listen', '127.0.0.1:0', '--tls-self-signed')
  broker = spawn(process.env.MILLRACE_BIN, words, { stdio: ['ignore', 'pipe', 'ignore'] })
  for await (const line of createInterface(broker.stdout)) {
    server = line.match(/listening on (https:\S+)/)?.[1]
    if (server) break
  }
  assert.ok(server, 'the broker has ended')
})

after(async () => {
  await close()
  const ended = once(broker, 'exit')
  if (broker.kill('SIGKILL')) await ended
  rmSync(folder, { recursive: true, force: true })
})

test('a browser warns of the certificate, and whoever accepts it can sign in', async () => {
  const wary = await open()
  await assert.rejects(wary.page.goto(server), /ERR_CERT_AUTHORITY_INVALID/)
  const tab = await open({ ignoreHTTPSErrors: true })
  const { page } = tab
  const answer = await page.goto(`${server}/console/`)
  const own = new X509Certificate(readFileSync(`${folder}/data/tls/certificate.pem`))
  const { protocol, validTo } = await answer.securityDetails()
  assert.deepEqual([protocol, validTo], ['TLS 1.3', Date.parse(own.validTo) / 1_000])
  const spoken = () => performance.getEntriesByType('navigation')[0].nextHopProtocol
  assert.equal(await page.evaluate(spoken), 'h2')
  const token = readFileSync(`${folder}/token`, 'utf8').trim().split('\n').at(-1)
  await page.getByLabel('Token').fill(token)
  await page.getByRole('button', { name: 'Sign in', exact: true }).click()
  await page.getByText('No topics or queues yet').waitFor()
  const cookies = await page.context().cookies()
  assert.deepEqual(
    cookies.map(({ secure, httpOnly }) => [secure, httpOnly]),
    [[true, true]],
  )
  await tab.assertClean()
})
