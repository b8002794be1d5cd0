// Requests to the nodes of a broker: failover, tokens and optional features.

import { setMaxListeners } from 'node:events'
import { Connections } from './connections.js'
import { assertOurs, AuthError, BadAddressError, CertificateError, ClosedError } from './errors.js'
import { MillraceError, UnavailableError } from './errors.js'
import { exchange, type Request, type Response } from './http.js'
import { destinationOf, Nodes } from './nodes.js'
import type { Settings } from './options.js'
import { milliseconds, now, Retries, timers, type RetryOptions } from './time.js'

export type Feature = 'ordered' | 'max_per_key' | 'reason' | 'release' | 'untried'

const UNSUPPORTED = ['unknown_field', 'unknown_parameter', 'not_found', 'upgrade_first']
const FEATURE_RETRY_SECONDS = 300
const CONCURRENT_REQUESTS = 32

/** @internal */
export class Transport {
  // Private, so that logging a client cannot show its token.
  readonly #settings: Settings
  readonly #connections: Connections
  readonly #closed = new AbortController()
  readonly #droppedUntil = new Map<Feature, number>()
  readonly #queued: (() => void)[] = []
  readonly #nodes: Nodes
  #active = 0
  #hasReachedBroker = false

  constructor(settings: Settings) {
    this.#settings = settings
    this.#connections = new Connections(settings)
    setMaxListeners(0, this.#closed.signal)
    this.#nodes = new Nodes(settings.urls.length, settings.followLeader)
  }

  get settings(): Settings {
    return this.#settings
  }

  get isClosed(): boolean {
    return this.#closed.signal.aborted
  }

  retries(deadline: number, options: RetryOptions = {}): Retries {
    return new Retries(deadline, this.#closed.signal, options)
  }

  /** Logs a failed attempt. Causes are told apart without the request's id. */
  warnOfFailure(url: string, path: string, error: MillraceError): void {
    if (this.isClosed) return
    const cause = error.status ? error.code : error.message
    const destination = destinationOf(path)
    const subject = `a request to ${url}${destination && ` for ${destination}`} failed`
    this.#settings.log.warn(subject, error, cause)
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
    this.#closed.abort()
    this.#connections.close()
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
    const { generation } = this.#connections
    const isRenewed = () => {
      this.#connections.reload()
      return this.#connections.generation !== generation
    }
    let response: Response
    try {
      response = await this.#send(timed, token)
    } catch (error) {
      if (error instanceof CertificateError && isRenewed()) return this.#send(timed, token)
      throw error
    }
    if (response.error?.status !== 401) return response
    // The token or certificate may have been rotated while the request was on its way.
    const newer = await this.#token(timed.timeout)
    return isRenewed() || newer !== token ? this.#send(timed, newer) : response
  }

  async #token(timeout: number): Promise<string | undefined> {
    let { token } = this.#settings
    if (token === undefined) return undefined
    if (typeof token === 'function') token = await this.#callForToken(token, timeout)
    if (typeof token === 'string' && /^[!-~]+$/.test(token.trim())) return token.trim()
    throw new AuthError('a token must be a string of visible ASCII characters')
  }

  async #callForToken(get: () => string | Promise<string>, timeout: number): Promise<string> {
    const { inFlight } = this.#connections
    let what = 'getting the token failed'
    let giveUp = () => {}
    const expiry = new Promise<never>((_, reject) => {
      giveUp = () => reject(new Error((what = 'getting the token timed out')))
    })
    const timer = timers.setTimeout(giveUp, milliseconds(timeout))
    inFlight.add(giveUp)
    try {
      const token = await Promise.race([this.isClosed ? '' : get(), expiry])
      // A file that is rewritten in place is empty for a moment.
      if (typeof token !== 'string' || token.trim()) return token
      what = 'the token is empty; check its file or function'
    } catch (error) {
      // Only a system error's code: the text of the cause could contain the token.
      const code = (error as NodeJS.ErrnoException | undefined)?.code
      if (typeof code === 'string' && /^E[A-Z]+$/.test(code)) what += ` with ${code}`
    } finally {
      timers.clearTimeout(timer)
      inFlight.delete(giveUp)
    }
    if (this.isClosed) throw new ClosedError('the client is closed')
    const error = Object.assign(new AuthError(what), { transient: true })
    this.warnOfFailure(this.#settings.urls.join(), '', error)
    throw error
  }

  async #send(request: Request & { timeout: number }, token?: string): Promise<Response> {
    const { account } = this.#settings
    const { path, body, signal, hangUp } = request
    const tries = this.#nodes.tries(path)
    const headers = {
      ...(body && { 'content-type': 'application/json', 'content-length': `${body.length}` }),
      ...(account && { 'millrace-account': account }),
      ...request.headers,
      ...(token && { authorization: `Bearer ${token}` }),
    }
    for (let tried = 1; ; tried++) {
      signal?.throwIfAborted()
      if (this.isClosed) throw new ClosedError('the client is closed')
      const node = this.#nodes.choose(path)
      try {
        const response = await this.#exchange(node, { ...request, headers })
        const { error, leader } = response
        // Other refusals are final, and the caller gets them.
        if (error?.transient) this.warnOfFailure(response.url, path, error)
        if (error instanceof BadAddressError || (error?.status ?? 0) >= 500) {
          this.#nodes.failed(node)
        } else if (!error && leader !== undefined && !this.isClosed) {
          for (const it of this.#nodes.hinted(node, path, leader)) this.#lookUp(it, token)
        }
        return response
      } catch (error) {
        signal?.throwIfAborted()
        assertOurs(error)
        // What has cut one connection silently has probably cut the idle ones too.
        if (error.timedOut) this.#connections.dropIdle(node)
        // A poll that was ended on purpose says nothing about its node.
        if (hangUp?.aborted && error.transient && !error.timedOut) throw error
        this.warnOfFailure(this.#connections.describe(node), path, error)
        this.#nodes.failed(node)
        // One node with a bad certificate is no reason to give up on the others.
        if (error.transient || tried >= tries) throw error
      }
    }
  }

  /** Once a broker has answered, the addresses are right, and a foreign response is an outage. */
  async #exchange(node: number, request: Request & { timeout: number }): Promise<Response> {
    const outage = (what: string, inDoubt: boolean) => {
      const detail = `${this.#connections.describe(node)} ${what}, and not as a Millrace broker`
      return Object.assign(new UnavailableError(detail), { inDoubt })
    }

    let response: Response
    try {
      response = await exchange(this.#connections, node, request)
    } catch (error) {
      if (!(error instanceof BadAddressError && this.#hasReachedBroker)) throw error
      throw outage('answers in another protocol', error.isGarbled)
    }

    const sender = response.senderFor(request)
    this.#hasReachedBroker ||= sender === 'broker'
    if (sender !== 'foreign' || !this.#hasReachedBroker) return response
    throw outage(`answers ${response.status}`, response.status < 300)
  }

  /** Asks a URL for its node's number. If that fails, the number stays unknown. */
  #lookUp(node: number, token?: string): void {
    const { account, requestTimeout: timeout } = this.#settings
    const headers = {
      ...(account && { 'millrace-account': account }),
      ...(token && { authorization: `Bearer ${token}` }),
    }
    const request = { method: 'GET', path: '/v1/me', headers, timeout, background: true }
    exchange(this.#connections, node, request).then(
      (response) => this.#nodes.identified(node, response.member('node')),
      () => {},
    )
  }
}
