// The options of clients and workers, with their defaults and limits.

import { X509Certificate } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { validateHeaderValue } from 'node:http'
import { createSecureContext, type SecureContext } from 'node:tls'
import { BadAddressError, CertificateError } from './errors.js'
import { throttled, type Logger } from './log.js'

export interface ClientOptions {
  /** The nodes. By default `MILLRACE_SERVER`, with commas, or `http://127.0.0.1:7440`. */
  urls?: string | readonly string[]
  /** A function is called per request. By default `MILLRACE_TOKEN_FILE` or `MILLRACE_TOKEN`. */
  token?: string | (() => string | Promise<string>)
  /** A PEM file with the authority to trust. By default `MILLRACE_CA`. */
  ca?: string
  /** A PEM file with the client's certificate and its key. By default `MILLRACE_CERT`. */
  cert?: string
  /** By default `MILLRACE_ACCOUNT`. */
  account?: string
  /** How long a call is retried: 60. Keep it well below `deduplication_seconds`. */
  timeoutSeconds?: number
  /** How long a node may be silent: 10, and at most a third of `timeoutSeconds`. */
  requestTimeoutSeconds?: number
  /** The room for events that have no result yet: 32 MiB. */
  bufferBytes?: number
  /** Whether requests for a topic or queue go to the URL of the node that leads it: true. */
  followLeader?: boolean
  /** By default `console`. */
  logger?: Logger
}

export interface WorkOptions {
  /** Handlers at a time: 1. */
  concurrency?: number
  /** One message of a key at a time. Set it for FIFO queues, and only for those. */
  ordered?: boolean
  /** Replaces the queue's `visibility_seconds`, and is extended while a handler runs: 30. */
  leaseSeconds?: number
  /** The handler is then cancelled, and its message nacked: 3600. */
  handlerTimeoutSeconds?: number
  /** After a stop, handlers are then cancelled, and their messages released: 20. */
  graceSeconds?: number
}

export function check(isValid: boolean, rule: string): void {
  if (!isValid) throw new RangeError(rule)
}

const variable = (name: string) => process.env[`MILLRACE_${name}`] || undefined

/** @internal */
export type Settings = ReturnType<typeof clientSettings>

/** @internal */
export function clientSettings(options: ClientOptions) {
  if (typeof options !== 'object' || Array.isArray(options)) {
    throw new TypeError('the options must be an object, such as { urls }')
  }
  const { timeoutSeconds: timeout = 60, requestTimeoutSeconds = 10 } = options
  const { bufferBytes = 32 << 20, followLeader = true, account = variable('ACCOUNT') } = options
  check(timeout > 0 && requestTimeoutSeconds > 0, 'the timeouts must be positive')
  check(bufferBytes > 0, 'bufferBytes must be positive')
  if (account) validateHeaderValue('millrace-account', account)
  const urls = checkUrls(options.urls ?? variable('SERVER') ?? 'http://127.0.0.1:7440')
  const { ca = variable('CA'), cert = variable('CERT') } = options
  const tls = urls[0].startsWith('https:') ? loadTls(ca, cert) : undefined
  const file = variable('TOKEN_FILE')
  const token = options.token ?? (file ? () => readFile(file, 'utf8') : variable('TOKEN'))
  const requestTimeout = Math.min(requestTimeoutSeconds, timeout / 3)
  const warn = throttled(options.logger ?? console)
  return { urls, tls, token, account, timeout, requestTimeout, bufferBytes, followLeader, warn }
}

/** @internal */
export function workSettings(options: WorkOptions): Required<WorkOptions> {
  const { concurrency = 1, ordered = false, leaseSeconds = 30 } = options
  const { handlerTimeoutSeconds = 3600, graceSeconds = 20 } = options
  const within = (it: number, min: number, max: number) =>
    Number.isInteger(it) && it >= min && it <= max
  check(within(concurrency, 1, 1000), 'concurrency must be an integer from 1 to 1000')
  check(within(leaseSeconds, 3, 43_200), 'leaseSeconds must be an integer from 3 to 43200')
  check(handlerTimeoutSeconds > 0, 'handlerTimeoutSeconds must be positive')
  check(graceSeconds >= 0, 'graceSeconds cannot be negative')
  return { concurrency, ordered, leaseSeconds, handlerTimeoutSeconds, graceSeconds }
}

/** The errors do not quote a URL, which could contain a secret. */
function checkUrls(given: string | readonly string[]): string[] {
  const texts = typeof given === 'string' ? given.split(',') : given
  if (!texts.length || !texts.every((it) => /^\s*https?:\/\//i.test(it) && URL.canParse(it))) {
    throw new BadAddressError('give each node as http://HOST:PORT or https://HOST:PORT')
  }
  const urls = texts.map((it) => new URL(it))
  if (urls.some((it) => it.username || it.password || it.search || it.hash)) {
    throw new BadAddressError('a URL cannot have credentials, a query or a fragment; use `token`')
  }
  if (urls.some((it) => it.protocol !== urls[0].protocol)) {
    throw new BadAddressError('the URLs mix http and https; use the same scheme for all nodes')
  }
  return urls.map((it) => it.origin + it.pathname.replace(/\/+$/, ''))
}

function loadTls(caFile?: string, certFile?: string): SecureContext {
  let option = 'ca'
  try {
    const ca = caFile ? readFileSync(caFile) : undefined
    // The context would silently accept a file without certificates.
    if (ca) new X509Certificate(ca)
    option = 'cert'
    const cert = certFile ? readFileSync(certFile) : undefined
    return createSecureContext({ ca, cert, key: cert })
  } catch (error) {
    // Only the code: the message would quote a key that was passed in place of a file's name.
    const { code } = error as NodeJS.ErrnoException
    throw new CertificateError(`cannot load the PEM file that \`${option}\` names: ${code}`)
  }
}
