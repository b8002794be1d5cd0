// The connections of a client: direct or through a proxy, and with the current certificates.

import http from 'node:http'
import https from 'node:https'
import { urlToHttpOptions } from 'node:url'
import type { Settings } from './options.js'
import { TunnelAgent, type TunnelOptions } from './proxy.js'
import { milliseconds, now } from './time.js'
import { USER_AGENT } from './version.js'

// Below the broker's 75 s, so that it never closes a connection under a request.
const IDLE_SECONDS = 50
const RELOAD_SECONDS = 1

/** @internal */
export class Connections {
  /** Counts the changes of the certificates. */
  generation = 0
  readonly #settings: Settings
  readonly #targets: http.RequestOptions[]
  /** One for each URL. */
  #agents: http.Agent[]
  /** Ends each request that is in flight. */
  readonly inFlight = new Set<() => void>()
  #reloadAt = now() + RELOAD_SECONDS

  constructor(settings: Settings) {
    this.#settings = settings
    this.#targets = settings.urls.map((it) => urlToHttpOptions(new URL(it)))
    this.#agents = this.#newAgents()
  }

  /** The node's address, for messages. */
  describe(node: number): string {
    const proxy = this.#settings.proxies[node]
    const via = proxy ? ` through the proxy ${proxy.hostname}:${proxy.port}` : ''
    return this.#settings.urls[node] + via
  }

  /** Starts a request. `onTunnel` gets the `CONNECT` that it has to wait for, if any. */
  open(
    node: number,
    request: { method: string; path: string; headers?: Record<string, string> },
    onTunnel: (connect: http.ClientRequest) => void,
  ): http.ClientRequest {
    const { urls, proxies, certificates } = this.#settings
    if (certificates && now() >= this.#reloadAt) this.reload()
    const { hostname, port, path: prefix } = this.#targets[node]
    const proxy = proxies[node]
    const headers = { 'user-agent': USER_AGENT, ...request.headers }
    const path = prefix === '/' ? request.path : prefix + request.path
    const options: TunnelOptions =
      { hostname, port, path, headers, method: request.method, agent: this.#agents[node] }
    if (certificates) {
      if (proxy) options.tunnel = { proxy, onStart: onTunnel }
      return https.request(options)
    }
    if (!proxy) return http.request(options)
    Object.assign(headers, proxy.headers, { host: new URL(urls[node]).host })
    return http.request({ ...options, ...proxy, headers, path: urls[node] + request.path })
  }

  /** If the certificates have changed, later requests get new connections. */
  reload(): void {
    const { certificates, log } = this.#settings
    this.#reloadAt = now() + RELOAD_SECONDS
    try {
      if (!certificates?.reload()) return
    } catch (error) {
      return log.warn('keeping the previous certificates', error)
    }
    for (const [node, agent] of this.#agents.entries()) {
      // Busy connections close after their response.
      agent.maxFreeSockets = 0
      this.dropIdle(node)
    }
    this.#agents = this.#newAgents()
    this.generation++
  }

  dropIdle(node: number): void {
    for (const socket of Object.values(this.#agents[node].freeSockets).flat()) socket?.destroy()
  }

  close(): void {
    for (const abort of this.inFlight) abort()
    for (const agent of this.#agents) agent.destroy()
  }

  #newAgents(): http.Agent[] {
    const { proxies, certificates } = this.#settings
    // An agent's idle sockets do not keep the process alive.
    const options = { keepAlive: true, timeout: milliseconds(IDLE_SECONDS) }
    return proxies.map((proxy) => {
      if (!certificates) return new http.Agent(options)
      const Agent = proxy ? TunnelAgent : https.Agent
      return new Agent({ ...options, secureContext: certificates.context })
    })
  }
}
