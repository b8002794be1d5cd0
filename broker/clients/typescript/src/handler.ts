// What a handler is, and what its result means for its message.

import { inspect } from 'node:util'
import type { Message } from './events.js'
import { check } from './options.js'
import type { Verdict } from './routes.js'

/**
 * Returning acks the message, and throwing nacks it. `signal` is aborted when the lease is lost or
 * the time is over, and the outcome is then ignored. Blocking the event loop loses all leases.
 */
export type Handler<T = unknown> = (message: Message<T>, signal: AbortSignal) => unknown

const DELAY_SECONDS_MAX = 3_162_240_000

/** Throw this in a handler to get the message again, by default after `retry_seconds`. */
export class Retry extends Error {
  override name = 'Retry'
  readonly delaySeconds?: number

  constructor({ delaySeconds, reason }: { delaySeconds?: number; reason?: string } = {}) {
    super(reason)
    if (delaySeconds === undefined) return
    const isValid = delaySeconds >= 0 && delaySeconds <= DELAY_SECONDS_MAX
    check(isValid, `delaySeconds must be 0 to ${DELAY_SECONDS_MAX}`)
    this.delaySeconds = Math.ceil(delaySeconds)
  }
}

/** Throw this in a handler to dead-letter the message, or delete it if its queue cannot. */
export class Reject extends Error {
  override name = 'Reject'
}

/** @internal Anything can be thrown: `message` may be any value, and reading it may throw. */
export function textOf(read: () => unknown): string {
  try {
    const value = read()
    return typeof value === 'string' ? value : inspect(value)
  } catch {
    return 'an error that cannot be shown'
  }
}

/** @internal */
export function verdictOf(thrown: unknown): Verdict {
  if (thrown instanceof Reject) return { verb: 'reject', reason: textOf(() => thrown.message) }
  if (thrown instanceof Retry) {
    const reason = textOf(() => thrown.message)
    return { verb: 'nack', reason, delay_seconds: thrown.delaySeconds }
  }
  return { verb: 'nack', reason: textOf(() => (thrown instanceof Error ? String(thrown) : thrown)) }
}
