// What the tests share. `MILLRACE_SERVER` names their broker.

import { execFile } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { setTimeout } from 'node:timers/promises'
import { promisify } from 'node:util'
import { Client, type ClientOptions } from 'millrace'

export const logger = { warn() {} }
export const client = new Client({ logger })

export async function newQueue(config = {}, owner = client) {
  const name = `ts-${randomUUID()}`
  await client.request('PUT', `/v1/queues/${name}`, { body: config })
  return owner.queue(name)
}

/** A client, and the lines of its log. */
export function logging(options: ClientOptions = {}): [Client, string[]] {
  const lines: string[] = []
  return [new Client({ ...options, logger: { warn: (line) => lines.push(line) } }), lines]
}

export async function until(condition: () => unknown): Promise<void> {
  while (!(await condition())) await setTimeout(10)
}

/** Runs a CommonJS program that must end by itself, before idle connections are closed. */
export function node(program: string) {
  const source = `const { Client } = require('millrace'); ${program}`
  return promisify(execFile)(process.execPath, ['-e', source], { timeout: 45_000 })
}
