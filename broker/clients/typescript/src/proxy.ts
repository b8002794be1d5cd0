// The HTTP proxy of `MILLRACE_PROXY`: which URLs use it, and the tunnel for TLS.

import http from 'node:http'
import https from 'node:https'
import { BlockList, isIP } from 'node:net'
import { unescape } from 'node:querystring'
import type { Duplex } from 'node:stream'
import tls from 'node:tls'
import { BadAddressError } from './errors.js'
import { USER_AGENT } from './version.js'

export interface HttpProxy {
  hostname: string
  port: number
  /** The credentials, which only the proxy may see. */
  headers: Record<string, string>
}

const withoutBrackets = (host: string) => host.replace(/^\[(.*)\]$/, '$1')
const variable = (name: string) =>
  process.env[name]?.trim() || process.env[name.toLowerCase()]?.trim() || ''

/** The usual variables count only on request, since they are often set for other programs. */
export function proxyFor(url: string): HttpProxy | undefined {
  const { protocol, hostname } = new URL(url)
  let name: string | undefined = 'MILLRACE_PROXY'
  let exceptions = process.env.MILLRACE_NO_PROXY ?? ''
  if (!process.env[name]?.trim()) return undefined
  if (variable(name) === 'env') {
    name = [protocol === 'https:' ? 'HTTPS_PROXY' : 'HTTP_PROXY', 'ALL_PROXY'].find(variable)
    exceptions += `,${variable('NO_PROXY')}`
  }
  const proxy = name ? parse(name) : undefined
  const host = withoutBrackets(hostname)
  return exceptions.split(/[, ]/).some((it) => it && covers(it, host)) ? undefined : proxy
}

/** The error does not quote the value, which may have a password. */
function parse(name: string): HttpProxy {
  const text = variable(name).replace(/^(?!.*:\/\/)/, 'http://')
  if (!/^http:\/\/([^@/?#]*@)?[^@/?#]+\/?$/i.test(text) || !URL.canParse(text)) {
    const form = 'http://[USER:PASSWORD@]HOST:PORT, with special characters percent-encoded'
    throw new BadAddressError(`${name} must be ${form}`)
  }
  const { hostname, port, username, password } = new URL(text)
  const headers: Record<string, string> = {}
  if (username || password) {
    const credentials = Buffer.from(unescape(`${username}:${password}`))
    headers['proxy-authorization'] = `Basic ${credentials.toString('base64')}`
  }
  return { hostname: withoutBrackets(hostname), port: Number(port || 80), headers }
}

/** A domain includes its subdomains. An address or network matches only addresses. */
function covers(exception: string, host: string): boolean {
  if (exception === '*') return true
  const version = isIP(host)
  if (!version) return `.${host}`.endsWith(`.${exception.replace(/^\*?\.?/, '').toLowerCase()}`)
  const [family, length] = version === 4 ? (['ipv4', 32] as const) : (['ipv6', 128] as const)
  const [, address = '', prefix = length] = /^([^/]+)(?:\/(\d+))?$/.exec(exception) ?? []
  if (isIP(withoutBrackets(address)) !== version || Number(prefix) > length) return false
  const network = new BlockList()
  network.addSubnet(withoutBrackets(address), Number(prefix), family)
  return network.check(host, family)
}

export interface TunnelOptions extends https.RequestOptions {
  tunnel?: {
    proxy: HttpProxy
    /** Receives the `CONNECT` request, which must end with the request that it serves. */
    onStart: (connect: http.ClientRequest) => void
  }
}

/** Opens its connections through `CONNECT`. */
export class TunnelAgent extends https.Agent {
  override createConnection(
    { tunnel, ...options }: TunnelOptions,
    done?: (error: Error | null, socket: Duplex) => void,
  ): undefined {
    const { proxy, onStart } = tunnel!
    const { hostname, port } = proxy
    const path = `${isIP(options.host!) === 6 ? `[${options.host}]` : options.host}:${options.port}`
    const headers = { ...proxy.headers, host: path, 'user-agent': USER_AGENT }
    const connect = http.request({ hostname, port, method: 'CONNECT', path, headers, agent: false })
    const fail = (error: Error) => done!(error, connect.socket!)
    connect.on('error', fail).on('connect', ({ statusCode = 0 }, socket) => {
      if (statusCode >= 200 && statusCode < 300) {
        const secure = { ...(options as tls.ConnectionOptions), socket: socket.setNoDelay() }
        return done!(null, tls.connect(secure))
      }
      socket.destroy()
      fail(new Error(`the proxy refused the tunnel with status ${statusCode}`))
    })
    onStart(connect.end())
  }
}
