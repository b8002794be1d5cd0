// One HTTP exchange with one node, and what its response or failure means.

import type http from 'node:http'
import type { TLSSocket } from 'node:tls'
import type { Connections } from './connections.js'
import { BadAddressError, CertificateError, fromProblem, UnavailableError } from './errors.js'
import type { MillraceError, Problem } from './errors.js'
import { milliseconds, now, timers } from './time.js'
import { withoutNewTrace } from './tracing.js'

// A stop leaves a younger poll alone: the broker may be leasing, which a repetition can miss.
const POLL_AGE_SECONDS = 1
const PIECE_BYTES = 64 << 10
// Buffers hide the progress of an upload, so its response may take as long as this rate needs.
const UPLOAD_BYTES_PER_SECOND = 32 << 10
const DOUBLINGS_MAX = 6

export interface Request {
  method: string
  path: string
  body?: Buffer
  headers?: Record<string, string>
  /** A member that every successful response of the broker has. */
  expects?: string
  /** How long the node may be silent. */
  timeout?: number
  /** How much longer the broker may take on purpose. */
  wait?: number
  /** How many earlier attempts have timed out. Each doubles the time allowed for the upload. */
  timeouts?: number
  onConnect?: () => void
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
  /** The kind of the queue that a receive has read. */
  readonly queueKind?: string
  readonly status: number
  readonly #isHtml: boolean

  constructor(readonly url: string, method: string, incoming: http.IncomingMessage, bytes: Buffer) {
    const { statusCode: status = 0, headers } = incoming
    const retryAfterSeconds = Number(/^\d+$/.exec(headers['retry-after'] ?? '')?.[0] ?? 0)
    this.origin = { requestId: headers['x-request-id']?.toString(), retryAfterSeconds }
    const leader = headers['millrace-leader']?.toString()
    if (leader && /^\d+$/.test(leader)) this.leader = Number(leader)
    this.queueKind = headers['millrace-queue-kind']?.toString()
    this.status = status
    this.#isHtml = headers['content-type']?.startsWith('text/html') ?? false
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
    } else if (status === 407) {
      const detail = `${url} requires valid credentials for the proxy; check MILLRACE_PROXY`
      this.error = new BadAddressError(detail, { status })
    } else if (status >= 300 && status !== 304) {
      const detail = `${url} answers ${status}, and not as a Millrace broker; check the URL`
      this.error = new BadAddressError(detail, { status })
    }
  }

  /** Who has answered. A proxy's own error, such as 502 or 413, says nothing about the address. */
  senderFor(request: Request): 'broker' | 'foreign' | 'unknown' {
    if (this.error instanceof BadAddressError) return 'foreign'
    if (this.error) return this.error.code.startsWith('http_') ? 'unknown' : 'broker'
    if (request.expects) return this.member(request.expects) === undefined ? 'foreign' : 'broker'

    if (this.#isHtml && request.path.startsWith('/v1/')) return 'foreign'
    return this.origin.requestId ? 'broker' : 'unknown'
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

/** Calls back when nothing has happened for some time. */
class Watchdog {
  #timer?: NodeJS.Timeout
  #restarts = 0
  #isStopped = false

  constructor(
    private readonly onSilence: () => void,
    private readonly isBackground?: boolean,
  ) {}

  allow(seconds: number): void {
    if (this.#isStopped) return
    this.#restarts++
    timers.clearTimeout(this.#timer)
    this.#timer = timers.setTimeout(() => {
      // After the event loop was blocked, timers fire before the sockets are read.
      const restarts = this.#restarts
      timers.setImmediate(() => this.#isStopped || restarts < this.#restarts || this.onSilence())
    }, milliseconds(seconds))
    if (this.isBackground) this.#timer.unref()
  }

  stop(): void {
    this.#isStopped = true
    timers.clearTimeout(this.#timer)
  }
}

/** Writes in pieces, so that the progress of a large body shows. */
function upload(outgoing: http.ClientRequest, body: Buffer | undefined, onPiece: () => void): void {
  if (!body || body.length <= PIECE_BYTES) return void outgoing.end(body)
  outgoing.write(body.subarray(0, PIECE_BYTES), (error) => {
    if (error || outgoing.destroyed) return
    onPiece()
    upload(outgoing, body.subarray(PIECE_BYTES), onPiece)
  })
}

/** @internal Rejects if there is no complete response. */
export function exchange(pool: Connections, node: number, request: Request & { timeout: number }) {
  const { method, body, timeout, wait = 0, timeouts = 0, signal, hangUp, background } = request
  const url = pool.describe(node)
  let tunnel: http.ClientRequest | undefined
  const outgoing = withoutNewTrace(() => pool.open(node, request, (it) => (tunnel = it)))
  const uploadSeconds = (body?.length ?? 0) / UPLOAD_BYTES_PER_SECOND
  const patience = timeout + wait + uploadSeconds * 2 ** Math.min(timeouts, DOUBLINGS_MAX)
  const began = now()
  let isConnected = false
  let hangUpTimer: NodeJS.Timeout | undefined
  return new Promise<Response>((resolve, reject) => {
    const cleanUp = () => {
      watchdog.stop()
      timers.clearTimeout(hangUpTimer)
      pool.inFlight.delete(abort)
      signal?.removeEventListener('abort', abort)
      hangUp?.removeEventListener('abort', halfClose)
    }
    const fail = (cause: Error, timedOut = false) => {
      if (!pool.inFlight.has(abort)) return
      const isDistrusted = Boolean((outgoing.socket as TLSSocket | null)?.authorizationError)
      reject(Object.assign(connectionError(url, cause, isConnected, isDistrusted), { timedOut }))
      cleanUp()
      outgoing.destroy()
      tunnel?.destroy()
    }
    const abort = () => fail(new Error('cancelled'))
    const watchdog = new Watchdog(() => fail(new Error('timed out'), true), background)
    const halfClose = (): void => {
      if (!isConnected) return abort()
      const early = began + POLL_AGE_SECONDS - now()
      if (early > 0) return void (hangUpTimer = timers.setTimeout(halfClose, milliseconds(early)))
      if (outgoing.writableFinished) outgoing.socket?.end()
      else outgoing.once('finish', () => pool.inFlight.has(abort) && outgoing.socket?.end())
      watchdog.allow(timeout)
    }
    const connected = () => {
      isConnected = true
      watchdog.allow(patience)
      request.onConnect?.()
    }
    outgoing.on('error', fail).on('socket', (socket) => {
      if (background) socket.unref()
      if (outgoing.reusedSocket) connected()
      else socket.once('encrypted' in socket ? 'secureConnect' : 'connect', connected)
    })
    outgoing.on('response', (incoming) => {
      const chunks: Buffer[] = []
      const progress = () => incoming.complete || watchdog.allow(timeout + wait)
      progress()
      incoming.on('error', fail).on('data', (chunk: Buffer) => chunks.push(chunk) && progress())
      incoming.on('end', () => {
        resolve(new Response(url, method, incoming, Buffer.concat(chunks)))
        cleanUp()
        // After an early refusal, the rest of the upload would keep the process alive.
        if (!outgoing.writableFinished) outgoing.destroy()
      })
    })
    watchdog.allow(timeout)
    upload(outgoing, body, () => watchdog.allow(patience))
    pool.inFlight.add(abort)
    signal?.addEventListener('abort', abort)
    hangUp?.addEventListener('abort', halfClose)
    if (hangUp?.aborted) abort()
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
    const error = new BadAddressError(`${url} does not speak HTTP; check the port, or use https`)
    return Object.assign(error, { isGarbled: true })
  }
  const what = isSent ? 'no response from' : 'cannot connect to'
  return Object.assign(new UnavailableError(`${what} ${url}: ${reason}`), { inDoubt: isSent })
}
