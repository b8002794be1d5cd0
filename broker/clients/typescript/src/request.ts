// Calls to any route of the API.

import { randomUUID } from 'node:crypto'
import { unescape } from 'node:querystring'
import { outcomeUnknown, type MillraceError } from './errors.js'
import { bytesOf } from './events.js'
import { stringify } from './json.js'
import { check } from './options.js'
import type { Session } from './session.js'
import { checkOptions } from './spelling.js'
import { now } from './time.js'

export interface RequestOptions {
  /** A JSON value, `RawJson` or bytes. */
  body?: unknown
  query?: Readonly<Record<string, string | number | boolean | undefined>>
  headers?: Readonly<Record<string, string>>
  /** Whether an attempt with an unknown outcome is repeated. By default not for POST and PATCH. */
  idempotent?: boolean
  /** Extends the timeouts by the time that the broker may take on purpose, as in a long poll. */
  waitSeconds?: number
  /** An aborted request may still take effect. */
  signal?: AbortSignal
}

const OPTIONS = ['body', 'query', 'headers', 'idempotent', 'waitSeconds', 'signal'] as const
const OWN_HEADERS =
  /^(accept-encoding|connection|content-length|expect|host|transfer-encoding|upgrade)$/

/** @internal Whether a request with this method has no effect. */
export const isRead = (method: string) => /^(GET|HEAD|OPTIONS)$/i.test(method)

/** @internal */
export async function request<T>(
  session: Session, method: string, path: string, options: RequestOptions,
): Promise<T> {
  const { transport } = session
  checkOptions('request', options, OPTIONS, transport.settings.log)
  const { waitSeconds: wait = 0 } = options
  check(wait >= 0, 'waitSeconds cannot be negative')
  for (const [name, value] of Object.entries(options.query ?? {})) {
    if (value === undefined) continue
    path += (path.includes('?') ? '&' : '?') + [name, value].map(encodeURIComponent).join('=')
  }
  method = method.toUpperCase()
  const harmless = isRead(method)
  const { body: value, signal, idempotent = harmless || /^(PUT|DELETE)$/.test(method) } = options
  // Bytes are copied, so that every attempt sends the same ones.
  const body = value === undefined ? undefined : Buffer.from(bytesOf(value) ?? stringify(value))
  const headers: Record<string, string> = {}
  if (method === 'POST') headers['idempotency-key'] = randomUUID()
  for (const [name, it] of Object.entries(options.headers ?? {})) headers[name.toLowerCase()] = it
  const refused = obstacle(method, path, headers)
  check(!refused, `cannot send this unchanged as one request with one JSON response: ${refused}`)
  const deadline = now() + transport.settings.timeout + wait
  const retries = transport.retries(deadline, { signal, harmless })
  const attempt = async () => {
    try {
      const sent = { method, path, body, headers, wait, signal, timeouts: retries.timeouts }
      const response = await transport.attempt(sent)
      if (response.error) throw response.error
      return response.body as T
    } catch (error) {
      const failure = error as MillraceError | undefined
      throw failure?.inDoubt && !idempotent ? outcomeUnknown(failure) : error
    }
  }
  return harmless ? retries.run(attempt) : session.track(() => retries.run(attempt))
}

/** Why a call cannot be sent unchanged as one request with one JSON response, if it cannot. */
function obstacle(method: string, path: string, headers: Record<string, string>) {
  const route = unescape(path.split('?')[0])
  if (!/^(GET|HEAD|OPTIONS|POST|PUT|PATCH|DELETE)$/.test(method)) return 'no route has this method'
  if (!/^\/(?!\/)[!-~]{0,64999}$/.test(path) || /[#\\]/.test(path) || /\/\.\.?(\/|$)/.test(route)) {
    return 'give a percent-encoded path such as /v1/queues, without . or .., of at most 65000 bytes'
  }
  if (Object.keys(headers).some((it) => OWN_HEADERS.test(it))) {
    return 'the library sets the headers for framing and encoding'
  }
  if (/^\/v1\/queues\/[^/]+\/stream$/.test(route) || /text\/event-stream/i.test(headers.accept)) {
    return 'a stream has no end; use receive or a worker'
  }
  if (method !== 'POST' && !route.startsWith('/v1/') && /[?&]Action=/.test(unescape(path))) {
    return 'an Action of the AWS or CMQ API would be repeated; use POST'
  }
}
