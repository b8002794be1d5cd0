// Requests to the nodes of a broker: failover, tokens and optional features.

import http from 'node:http'
import https from 'node:https'
import { assertOurs, AuthError, BadAddressError, ClosedError, MillraceError } from './errors.js'
import { exchange, type Request, type Response } from './http.js'
import { Nodes } from './nodes.js'
import type { Settings } from './options.js'
import { milliseconds, now } from './time.js'

export type Feature = 'ordered' | 'max_per_key' | 'reason' | 'release'

const UNSUPPORTED = ['unknown_field', 'unknown_parameter', 'not_found', 'upgrade_first']
const FEATURE_RETRY_SECONDS = 300
// Below the broker's 75 s, so that it never closes a connection under a request.
const IDLE_SECONDS = 50
const CONCURRENT_REQUESTS = 32

export class Transport {
  // Private, so that logging a client cannot show its token.
  readonly #settings: Settings
  readonly #agent: http.Agent
  readonly #droppedUntil = new Map<Feature, number>()
  readonly #queued: (() => void)[] = []
  readonly #nodes: Nodes
  #active = 0
  #isClosed = false

  constructor(settings: Settings) {
    this.#settings = settings
    // An agent's idle sockets do not keep the process alive.
    const { Agent } = settings.tls ? https : http
    const timeout = milliseconds(IDLE_SECONDS)
    this.#agent = new Agent({ keepAlive: true, timeout, secureContext: settings.tls })
    this.#nodes = new Nodes(settings.urls.length, settings.followLeader)
  }

  get settings(): Settings {
    return this.#settings
  }

  supports(feature: Feature): boolean {
    return (this.#droppedUntil.get(feature) ?? 0) <= now()
  }

  /** Stops using a feature for a while if the error is that of an older broker. */
  dropIfUnsupported(feature: Feature, error: unknown): boolean {
    if (!(error instanceof MillraceError && UNSUPPORTED.includes(error.code))) return false
    this.#droppedUntil.set(feature, now() + FEATURE_RETRY_SECONDS)
    return true
  }

  close(): void {
    this.#isClosed = true
    this.#agent.destroy()
  }

  /** Sends a request to one node. Rejects if there is no response. */
  async attempt(request: Request): Promise<Response> {
    if (request.urgent || request.wait) return this.#authorized(request)
    // Not the agent's `maxSockets`, whose queue would tie a request to a node that has failed.
    if (this.#active < CONCURRENT_REQUESTS) this.#active++
    else await new Promise<void>((resolve) => this.#queued.push(resolve))
    try {
      return await this.#authorized(request)
    } finally {
      const next = this.#queued.shift()
      if (next) next()
      else this.#active--
    }
  }

  async #authorized(request: Request): Promise<Response> {
    const timed = { ...request, timeout: request.timeout ?? this.#settings.requestTimeout }
    const token = await this.#token(timed.timeout)
    const response = await this.#send(timed, token)
    if (response.error?.status !== 401) return response
    // The token may have been rotated while the request was on its way.
    const newer = await this.#token(timed.timeout)
    return newer === token ? response : this.#send(timed, newer)
  }

  async #token(timeout: number): Promise<string | undefined> {
    let { token } = this.#settings
    if (token === undefined) return undefined
    if (typeof token === 'function') {
      let timer: NodeJS.Timeout | undefined
      let what = 'failed'
      try {
        token = await Promise.race([
          token(),
          new Promise<never>((_, reject) => {
            timer = setTimeout(() => reject(new Error((what = 'timed out'))), milliseconds(timeout))
          }),
        ])
      } catch {
        // Without the cause, whose text could contain the token.
        throw Object.assign(new AuthError(`getting the token ${what}`), { transient: true })
      } finally {
        clearTimeout(timer)
      }
      // A file that is rewritten in place is empty for a moment.
      if (typeof token === 'string' && !token.trim()) {
        const error = new AuthError('the token is empty; check its file or function')
        throw Object.assign(error, { transient: true })
      }
    }
    if (typeof token === 'string' && /^[!-~]+$/.test(token.trim())) return token.trim()
    throw new AuthError('a token must be a string of visible ASCII characters')
  }

  async #send(request: Request & { timeout: number }, token?: string): Promise<Response> {
    const { urls, account } = this.#settings
    const { path, body, signal } = request
    const tries = this.#nodes.tries(path)
    const headers = {
      ...(body && { 'content-type': 'application/json', 'content-length': `${body.length}` }),
      ...(account && { 'millrace-account': account }),
      ...request.headers,
      ...(token && { authorization: `Bearer ${token}` }),
    }
    for (let tried = 1; ; tried++) {
      signal?.throwIfAborted()
      if (this.#isClosed) throw new ClosedError('the client is closed')
      const node = this.#nodes.choose(path)
      try {
        const response = await exchange(this.#agent, urls[node], { ...request, headers })
        const { error, leader } = response
        if (error instanceof BadAddressError || (error?.status ?? 0) >= 500) {
          this.#nodes.failed(node)
        } else if (!error && leader !== undefined && !this.#isClosed) {
          for (const it of this.#nodes.hinted(node, path, leader)) this.#lookUp(it, token)
        }
        return response
      } catch (error) {
        signal?.throwIfAborted()
        assertOurs(error)
        this.#nodes.failed(node)
        // One node with a bad certificate is no reason to give up on the others.
        if (error.transient || tried >= tries) throw error
      }
    }
  }

  /** Asks a URL for its node's number. If that fails, the number stays unknown. */
  #lookUp(node: number, token?: string): void {
    const { urls, account, requestTimeout: timeout } = this.#settings
    const headers = {
      ...(account && { 'millrace-account': account }),
      ...(token && { authorization: `Bearer ${token}` }),
    }
    const request = { method: 'GET', path: '/v1/me', headers, timeout, background: true }
    exchange(this.#agent, urls[node], request).then(
      (response) => this.#nodes.identified(node, response.member('node')),
      () => {},
    )
  }
}
