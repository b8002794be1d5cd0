#!/usr/bin/env node
// Compares the CPU per event, in microseconds, of builds of the library.
//   tests/support/with-broker tests/clients/recipes/typescript/cost.mjs BUILD/dist/index.js…

import { execFileSync } from 'node:child_process'
import { subscribe } from 'node:diagnostics_channel'

const ROUNDS = 5
const data = { pad: 'x'.repeat(1000) }

async function measure(library) {
  const client = new (await import(library)).Client()
  const queue = client.queue(`cost-${process.pid}`)
  await client.request('PUT', `/v1/queues/${queue.name}`, { body: {} })
  const figures = {}
  let requests = 0
  subscribe('http.client.request.start', () => requests++)
  const send = (events, callers) => Promise.all(Array.from({ length: callers }, async () => {
    for (let n = 0; n < events / callers; n++) await queue.send(data)
  }))
  const work = (events, concurrency) => {
    const worker = queue.work(() => void (--events || worker.stop()), { concurrency })
    return worker.run()
  }
  const cases = [['warm-up', 128, 1], ['1', 256, 1], ['8', 512, 8], ['64', 1920, 64]]
  for (const [name, events, width] of cases) {
    for (const step of [send, work]) {
      const [before, first] = [process.cpuUsage(), requests]
      await step(events, width)
      const { user, system } = process.cpuUsage(before)
      if (name === 'warm-up') continue
      figures[`${step.name} ${name}: CPU`] = (user + system) / events
      figures[`${step.name} ${name}: events per request`] = events / (requests - first)
    }
  }
  console.log(JSON.stringify(figures))
}

function compare(libraries) {
  const run = (it) => JSON.parse(execFileSync(process.execPath, [process.argv[1], '--one', it]))
  const rounds = Array.from({ length: ROUNDS }, () => libraries.map(run))
  for (const name of Object.keys(rounds[0][0])) {
    const sorted = libraries.map((_, at) => rounds.map((it) => it[at][name]).sort((a, b) => a - b))
    console.log(name, ...sorted.map((it) => it[ROUNDS >> 1].toFixed(1)))
  }
}

if (process.argv[2] === '--one') measure(process.argv[3])
else compare(process.argv.slice(2))
