// A browser that notes what a page must not do: errors, and what its Content-Security-Policy forbids.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'

import { chromium } from 'playwright-core'

export const server = process.env.MILLRACE_SERVER
const axe = readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8')

/** How long a page may take to show something, in milliseconds. The machine may be busy. */
const PATIENCE = 20_000

let browser

export async function open(options = {}) {
  browser ??= await chromium.launch({
    executablePath: process.env.CHROMIUM ?? '/usr/bin/chromium',
    args: ['--no-sandbox'],
  })
  const size = { width: 1280, height: 900 }
  const context = await browser.newContext({ viewport: size, locale: 'en-US', ...options })
  context.setDefaultTimeout(PATIENCE)
  const page = await context.newPage()
  const wrong = []
  page.on('pageerror', (error) => wrong.push(String(error)))
  page.on('console', (message) => {
    // Refusals are a part of the tests.
    const isRefusal = message.text().startsWith('Failed to load resource')
    if (message.type() === 'error' && !isRefusal) wrong.push(message.text())
  })
  await page.addInitScript(() => {
    window.forbidden = []
    document.addEventListener('securitypolicyviolation', (event) => {
      window.forbidden.push(`${event.effectiveDirective} ${event.blockedURI} ${event.sample}`)
    })
  })
  return {
    page,
    /** Fails if the page did anything that it must not do. */
    async assertClean() {
      const forbidden = await page.evaluate(() => window.forbidden)
      assert.deepEqual([...wrong, ...forbidden], [])
    },
    /** Fails if the page is wider than the screen. */
    async assertFits(width) {
      await page.setViewportSize({ width, height: 900 })
      const over = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth)
      assert.ok(over <= 0, `${page.url()} is ${over} px too wide at ${width}`)
    },
    /** Fails on what axe finds: contrast, names, roles, the order of headings; or by some rules. */
    async assertAccessible(...rules) {
      const options = rules.length > 0 ? { runOnly: rules } : {}
      // Not a part of the page, so its policy does not hold for it.
      const found = await page.evaluate(`(async () => {
        const module = { exports: {} }
        ;(function (module, exports) { ${axe} })(module, module.exports)
        const { violations } = await (window.axe ?? module.exports).run(document, ${JSON.stringify(options)})
        return violations.map((one) =>
          one.id + ': ' + one.nodes.map((node) => node.target + ' ' + (node.any[0]?.message ?? '')).join('; '))
      })()`)
      assert.deepEqual(found, [], page.url())
    },
  }
}

export const close = () => browser?.close()

/** Calls the broker's API, again while a cluster has no leader. */
export async function ask(method, path, body, headers = {}) {
  const end = Date.now() + PATIENCE
  let response, text
  for (;;) {
    response = await fetch(server + path, {
      method,
      headers: { 'content-type': 'application/json', ...headers },
      body: body === undefined || typeof body === 'string' ? body : JSON.stringify(body),
    })
    text = await response.text()
    if (response.status !== 503 || !text.includes('"no_quorum"') || Date.now() > end) break
    await new Promise((done) => setTimeout(done, 50))
  }
  assert.ok(response.ok, `${method} ${path}: ${response.status} ${text}`)
  return text ? JSON.parse(text) : undefined
}
