// Connections that fail, with a mock in place of the broker.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, type RequestListener } from 'node:http'
import type { AddressInfo, Socket } from 'node:net'
import { test, type TestContext } from 'node:test'
import { Client } from 'millrace'
import { logger } from './setup.js'

const BROKER_HEADERS = { 'content-type': 'application/json', 'x-request-id': '1' }

async function clientOfMock(t: TestContext, listener: RequestListener): Promise<Client> {
  const server = createServer(listener).listen(0, '127.0.0.1')
  await once(server, 'listening')
  // The client's timeout decides when an idle connection ends.
  server.keepAliveTimeout = 0
  t.after(() => server.close().closeAllConnections())

  const urls = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  return new Client({ urls, requestTimeoutSeconds: 3, logger })
}

test("a timeout drops the node's idle connections", async (t) => {
  const used = new Set<Socket>()
  let cut = new Set<Socket>()
  let swallowed = 0
  const client = await clientOfMock(t, (request, response) => {
    used.add(request.socket)
    if (cut.has(request.socket)) swallowed++
    else response.writeHead(200, BROKER_HEADERS).end('{}')
  })
  await Promise.all(Array.from({ length: 8 }, () => client.request('GET', '/v1/me')))

  cut = new Set(used)
  await client.request('GET', '/v1/me')
  assert.equal(swallowed, 1)
})

test('a response that is not HTTP is an outage in doubt once a broker has answered', async (t) => {
  let isGarbled = true
  const client = await clientOfMock(t, (request, response) => {
    if (isGarbled) request.socket.end('SSH-2.0\r\n')
    else response.writeHead(200, BROKER_HEADERS).end('{}')
  })
  await assert.rejects(client.request('POST', '/v1/any'), { name: 'BadAddressError' })

  isGarbled = false
  await client.request('GET', '/v1/me')
  isGarbled = true
  await assert.rejects(client.request('POST', '/v1/any'), { name: 'OutcomeUnknownError' })
})
