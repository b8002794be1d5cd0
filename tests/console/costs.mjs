// Measures what the console costs, with a release build:
//   MILLRACE_BIN=target/release/millrace tests/support/with-broker node tests/console/costs.mjs
// QUEUES=N makes another number of queues than 100,000, which take a minute or more.
import { ask, close, open, server } from './browser.mjs'

const QUEUES = Number(process.env.QUEUES ?? 100_000)
const CONSOLES = 20
/** How much slower than this machine the browser computes. */
const SLOWDOWN = 4
const RUNS = 5
/** How long the broker's load is measured: a whole minute, since some of its work is periodic. */
const SECONDS = 60

const rest = (seconds) => new Promise((done) => setTimeout(done, seconds * 1_000))
const median = (values) => values.toSorted((one, other) => one - other)[values.length >> 1]

/** Which part of a core the broker takes, in percent. */
async function share(seconds) {
  const spent = async () => {
    const text = await (await fetch(`${server}/metrics`)).text()
    return Number(text.match(/^process_cpu_seconds_total (.*)$/m)[1])
  }
  const before = await spent()
  await rest(seconds)
  return (((await spent()) - before) / seconds) * 100
}

/**
 * The milliseconds from the address until the list shows a queue, how many of them the broker took
 * to tell the queues, and how long the browser computed: that is the same on a busy machine.
 */
async function listed() {
  const { page } = await open()
  const session = await page.context().newCDPSession(page)
  await session.send('Performance.enable', { timeDomain: 'threadTicks' })
  await session.send('Emulation.setCPUThrottlingRate', { rate: SLOWDOWN })
  await page.addInitScript(() => {
    const look = () => {
      if (document.querySelector('main .row-link')) window.shown ??= performance.now()
    }
    new MutationObserver(look).observe(document, { childList: true, subtree: true })
  })
  await page.goto(`${server}/console/#/queues`)
  await page.waitForFunction(() => window.shown)
  const { metrics } = await session.send('Performance.getMetrics')
  const spent = (name) => metrics.find((one) => one.name === name).value * 1_000
  // Without what this test asks of the browser.
  const browser = spent('TaskDuration') - spent('DevToolsCommandDuration')
  const [whole, broker] = await page.evaluate(() => {
    const asked = performance.getEntriesByType('resource').find((one) => /v1.queues/.test(one.name))
    return [window.shown, asked.responseStart - asked.requestStart]
  })
  await page.context().close()
  return { whole, broker, browser }
}

await ask('PUT', '/v1/queues/q-000000', {})
const idle = await share(20)
const consoles = []
while (consoles.length < CONSOLES) {
  const { page } = await open()
  await page.goto(`${server}/console/`, { timeout: 60_000 })
  consoles.push(page)
}
await rest(10)
const cost = (await share(60)) - idle
console.log(
  `${CONSOLES} consoles: ${cost.toFixed(2)} % of a core; the broker alone: ${idle.toFixed(2)} %`,
)
await Promise.all(consoles.map((page) => page.context().close()))

let next = 1
const make = async () => {
  while (next < QUEUES) await ask('PUT', `/v1/queues/q-${String(next++).padStart(6, '0')}`, {})
}
await Promise.all(Array.from({ length: 64 }, make))
// One queue in a hundred has a message.
for (let at = 0; at < QUEUES; at += 100) {
  await ask('POST', `/v1/queues/q-${String(at).padStart(6, '0')}/messages`, {})
}
await rest(10)
const runs = []
while (runs.length < RUNS) runs.push(await listed())
const [whole, broker, browser] = ['whole', 'broker', 'browser'].map((key) =>
  median(runs.map((run) => run[key])).toFixed(0),
)
console.log(`${QUEUES} queues at ${SLOWDOWN}x slowdown: listed after ${whole} ms`)
console.log(`the broker took ${broker} ms to tell them, and the browser computed for ${browser} ms`)

const loads = []
while (loads.length < RUNS) {
  const { page } = await open()
  await page.goto(`${server}/console/`)
  await page.getByRole('region', { name: 'Largest queues' }).locator('.row-link').first().waitFor()
  await page.locator('#attention').waitFor()
  loads.push(await page.evaluate(() => performance.now()))
  await page.context().close()
}
console.log(`the overview is complete after ${median(loads).toFixed(0)} ms`)
const alone = await share(SECONDS)
for (const hash of ['', 'queues?sort=ready']) {
  const { page } = await open()
  await page.goto(`${server}/console/#/${hash}`)
  await rest(5)
  console.log(`#/${hash} costs ${((await share(SECONDS)) - alone).toFixed(2)} % of a core`)
  await page.context().close()
}
await close()
