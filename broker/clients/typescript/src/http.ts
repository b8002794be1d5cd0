// One HTTP exchange with one node, and what its response or failure means.

import http from 'node:http'
import https from 'node:https'
import type { TLSSocket } from 'node:tls'
import { BadAddressError, CertificateError, fromProblem, UnavailableError } from './errors.js'
import type { MillraceError, Problem } from './errors.js'
import { milliseconds, now } from './time.js'

// A stop leaves a younger poll alone: the broker may be leasing, which a repetition can miss.
const POLL_AGE_SECONDS = 1

export interface Request {
  method: string
  path: string
  body?: Buffer
  headers?: Record<string, string>
  /** How long the node may be silent. */
  timeout?: number
  /** How much longer the broker may take on purpose. */
  wait?: number
  signal?: AbortSignal
  /** Ends a long poll. Unlike `signal`, it lets a response that is on its way arrive. */
  hangUp?: AbortSignal
  /** Whether it may exceed the limit of concurrent requests. */
  urgent?: boolean
  /** Whether the process may exit without its response. */
  background?: boolean
}

export class Response {
  /** Parsed JSON, or else bytes, or undefined if there are none. */
  readonly body: unknown
  readonly text: string = ''
  readonly origin: { requestId?: string; retryAfterSeconds: number }
  readonly error?: MillraceError
  /** The number of the node to which the request was forwarded. */
  readonly leader?: number

  constructor(url: string, method: string, incoming: http.IncomingMessage, bytes: Buffer) {
    const { statusCode: status = 0, headers } = incoming
    const retryAfterSeconds = Number(/^\d+$/.exec(headers['retry-after'] ?? '')?.[0] ?? 0)
    this.origin = { requestId: headers['x-request-id']?.toString(), retryAfterSeconds }
    const leader = headers['millrace-leader']?.toString()
    if (leader && /^\d+$/.test(leader)) this.leader = Number(leader)
    this.body = bytes.length ? bytes : undefined
    try {
      if (headers['content-type']?.includes('json')) {
        this.text = bytes.toString()
        this.body = JSON.parse(this.text)
      }
    } catch {
      // The body stays bytes, as with JSON Lines.
    }
    if (status >= 400 && typeof this.member('code') === 'string') {
      this.error = fromProblem({ ...(this.body as Problem), status }, this.origin)
    } else if (status >= 400 && method === 'HEAD') {
      const detail = 'a response to HEAD has no details; use GET to see them'
      this.error = fromProblem({ code: `http_${status}`, status, detail }, this.origin)
    } else if (status >= 500 || [401, 403, 408, 413, 429].includes(status)) {
      const detail = `a proxy at ${url} failed`
      this.error = fromProblem({ code: `http_${status}`, status, detail }, this.origin)
      // Only the broker's own 503 promises that nothing has happened.
      this.error.inDoubt = status >= 500
    } else if (status >= 300 && status !== 304) {
      const detail = `${url} answers ${status}, and not as a Millrace broker; check the URL`
      this.error = new BadAddressError(detail, { status })
    }
  }

  member<T>(name: string): T | undefined {
    return (this.body as Record<string, T> | undefined)?.[name]
  }

  /** A list that every successful response of this route has. */
  list<T>(name: string): T[] {
    if (this.error) throw this.error
    const list = this.member<T[]>(name)
    if (Array.isArray(list)) return list
    throw new BadAddressError('the response is not that of a Millrace broker; check the URL')
  }
}

/** Rejects if there is no complete response. */
export function exchange(agent: http.Agent, url: string, request: Request & { timeout: number }) {
  const { method, headers, timeout, wait = 0, signal, hangUp } = request
  const isTls = agent instanceof https.Agent
  const outgoing = (isTls ? https : http).request(url + request.path, { agent, method, headers })
  let isConnected = false
  let isDone = false
  let timer: NodeJS.Timeout | undefined
  let hangUpTimer: NodeJS.Timeout | undefined
  const began = now()
  const allow = (seconds: number) => {
    clearTimeout(timer)
    if (isDone) return
    timer = setTimeout(() => outgoing.destroy(new Error('timed out')), milliseconds(seconds))
    if (request.background) timer.unref()
  }
  const abort = () => outgoing.destroy(new Error('cancelled'))
  const halfClose = (): void => {
    if (!isConnected) return void abort()
    const early = began + POLL_AGE_SECONDS - now()
    if (early > 0) return void (hangUpTimer = setTimeout(halfClose, milliseconds(early)))
    if (outgoing.writableFinished) outgoing.socket?.end()
    else outgoing.once('finish', () => isDone || outgoing.socket?.end())
    allow(timeout)
  }
  return new Promise<Response>((resolve, reject) => {
    const fail = (cause: Error) => {
      const isDistrusted = Boolean((outgoing.socket as TLSSocket | null)?.authorizationError)
      reject(connectionError(url, cause, isConnected, isDistrusted))
    }
    const connected = () => {
      isConnected = true
      allow(timeout + wait)
    }
    outgoing.on('error', fail).on('socket', (socket) => {
      if (request.background) socket.unref()
      if (outgoing.reusedSocket) connected()
      else socket.once(isTls ? 'secureConnect' : 'connect', connected)
    })
    outgoing.on('response', (incoming) => {
      const chunks: Buffer[] = []
      incoming.on('error', fail).on('data', (chunk: Buffer) => {
        chunks.push(chunk)
        timer?.refresh()
      })
      incoming.on('end', () => {
        resolve(new Response(url, method, incoming, Buffer.concat(chunks)))
        // After an early refusal, the rest of the upload would keep the process alive.
        if (!outgoing.writableFinished) outgoing.destroy()
      })
    })
    allow(timeout)
    outgoing.end(request.body)
    signal?.addEventListener('abort', abort)
    hangUp?.addEventListener('abort', halfClose)
    if (hangUp?.aborted) abort()
  }).finally(() => {
    isDone = true
    clearTimeout(hangUpTimer)
    clearTimeout(timer)
    signal?.removeEventListener('abort', abort)
    hangUp?.removeEventListener('abort', halfClose)
  })
}

/** The cause is not attached: a parser's error holds raw bytes, which may echo the token. */
function connectionError(
  url: string, cause: NodeJS.ErrnoException, isSent: boolean, isDistrusted: boolean,
): MillraceError {
  const reason = cause.message.trim() || (cause.code ?? 'the connection broke')
  if (isDistrusted) {
    return new CertificateError(`the certificate of ${url} is not trusted: ${reason}; check \`ca\``)
  }
  const alert = /alert [a-z ]*(cert|\bca\b|decrypt)[a-z ]*/.exec(reason)?.[0]
  if (alert) {
    return new CertificateError(`${url} refused the client's certificate: ${alert}; check \`cert\``)
  }
  if (!isSent && /wrong version|record layer failure|packet length too long/.test(reason)) {
    return new BadAddressError(`${url} does not speak TLS; check the scheme and the port`)
  }
  if (cause.code === 'HPE_INVALID_CONSTANT') {
    return new BadAddressError(`${url} does not speak HTTP; check the port, or use https`)
  }
  const what = isSent ? 'no response from' : 'cannot connect to'
  return Object.assign(new UnavailableError(`${what} ${url}: ${reason}`), { inDoubt: isSent })
}
