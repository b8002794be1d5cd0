// The requests that take and settle leases, with their fallbacks for older brokers.

import { BadAddressError, UnavailableError } from './errors.js'
import type { Request, Response } from './http.js'
import type { Retries } from './time.js'
import type { Feature, Transport } from './transport.js'

export const RECEIPTS_MAX = 1000
const REASON_BYTES = 256

/** A route that takes receipts, with the other fields of its request. */
export interface Verdict {
  verb: 'ack' | 'nack' | 'reject' | 'extend' | 'release'
  reason?: string
  delay_seconds?: number
  visibility_seconds?: number
  late?: boolean
}

export interface Failure {
  receipt: string
  code: string
}

export const isLost = (code?: string) => code === 'receipt_expired' || code === 'receipt_invalid'

/** The broker refuses a longer reason. `encodeInto` writes only whole characters. */
function cut(reason: string): string {
  const bytes = Buffer.alloc(REASON_BYTES)
  return bytes.toString('utf8', 0, new TextEncoder().encodeInto(reason, bytes).written)
}

/** The routes of one queue. `defaults` apply to each request. */
export class Routes {
  /** Whether the broker responded to the latest request. Undefined before the first contact. */
  isConnected?: boolean
  // The first long poll may get no response for a long time.
  readonly #onConnect = () => void (this.isConnected ??= true)

  constructor(
    readonly transport: Transport,
    readonly path: string,
    private readonly defaults: Partial<Request> = {},
  ) {}

  /** Makes one attempt. */
  post(verb: string, fields: object, options?: Partial<Request>): Promise<Response> {
    const body = Buffer.from(JSON.stringify(fields))
    const path = `${this.path}/${verb}`
    const expects = verb === 'receive' ? 'messages' : 'failed'
    return this.#attempt({ method: 'POST', path, body, expects, ...options })
  }

  /** Makes one attempt. Undefined if the caller may not read the queue, or `signal` is aborted. */
  async countReady(signal: AbortSignal): Promise<number | undefined> {
    let response: Response
    try {
      const request = { method: 'GET', path: this.path, expects: 'counters' }
      response = await this.#attempt({ ...request, signal, urgent: true })
    } catch (error) {
      if (signal.aborted) return undefined
      throw error
    }
    if (response.error?.status === 403) return undefined
    if (response.error) throw response.error
    const ready = response.member<{ ready?: unknown }>('counters')?.ready
    if (typeof ready === 'number') return ready
    throw new BadAddressError('the response is not that of a Millrace broker; check the URL')
  }

  async #attempt(request: Request): Promise<Response> {
    const onConnect = this.#onConnect
    try {
      const response = await this.transport.attempt({ onConnect, ...this.defaults, ...request })
      const { error } = response
      this.isConnected = !error || (error.status! < 500 && !error.code.startsWith('http_'))
      return response
    } catch (error) {
      this.isConnected = false
      throw error
    }
  }

  /** Repeats the request until each receipt has a result. Returns the lost leases. */
  async settle(receipts: string[], verdict: Verdict, retries: Retries): Promise<Failure[]> {
    const lost: Failure[] = []
    while (receipts.length) {
      const [{ verb, ...fields }, feature] = this.#adapt(verdict, retries.inDoubt)
      try {
        const { timeouts } = retries
        const part = receipts.slice(0, RECEIPTS_MAX)
        const response = await this.post(verb, { receipts: part, ...fields }, { timeouts })
        const failed = response.list<Failure>('failed')
        const again = failed.filter((it) => !isLost(it.code))
        lost.push(...failed.filter((it) => isLost(it.code)))
        receipts = again.map((it) => it.receipt).concat(receipts.slice(RECEIPTS_MAX))
        if (!again.length) continue
        const error = new UnavailableError('some messages are unavailable', { code: again[0].code })
        error.inDoubt = again.some((it) => it.code === 'outcome_unknown')
        this.transport.warnOfFailure(response.url, this.path, error)
        throw error
      } catch (error) {
        if (feature && this.transport.dropIfUnsupported(feature, error)) continue
        await retries.after(error)
      }
    }
    return lost
  }

  /** The request to make now, and the optional feature that it needs. */
  #adapt({ reason, ...verdict }: Verdict, inDoubt: boolean): [Verdict, Feature?] {
    if (verdict.verb === 'ack' && inDoubt) return [{ verb: 'ack', late: true }]
    if (verdict.verb === 'release') {
      const isSupported = this.transport.supports('release')
      return isSupported ? [verdict, 'release'] : [{ verb: 'nack', delay_seconds: 0 }]
    }
    if (!reason) return [verdict]
    const explained = { ...verdict, reason: cut(reason) }
    if (verdict.verb !== 'nack') return [explained]
    return this.transport.supports('reason') ? [explained, 'reason'] : [verdict]
  }
}
