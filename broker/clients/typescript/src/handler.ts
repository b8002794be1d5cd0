// What a handler is, and what its result means for its message.

import { inspect, types } from 'node:util'
import type { Message } from './events.js'
import type { Log } from './log.js'
import { check, type WorkOptions } from './options.js'
import type { Verdict } from './routes.js'
import type { Session } from './session.js'
import { checkOptions } from './spelling.js'
import { traced } from './tracing.js'

/**
 * Returning acks the message, and throwing nacks it. `signal` is aborted when the lease is lost or
 * the time is over, and the outcome is then ignored. Blocking the event loop loses all leases.
 */
export type Handler<T = unknown> = (message: Message<T>, signal: AbortSignal) => unknown

const DELAY_SECONDS_MAX = 3_162_240_000
const CAUSES_MAX = 10
// How many arrays and plain objects may enclose the work that a handler returns.
const DEPTH_MAX = 8

/** Throw this in a handler to get the message again, by default after `retry_seconds`. */
export class Retry extends Error {
  override name = 'Retry'
  readonly delaySeconds?: number

  constructor(options: { delaySeconds?: number; reason?: string } = {}) {
    checkOptions('Retry', options, ['delaySeconds', 'reason'])
    const { delaySeconds, reason } = options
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

/** Anything can be thrown: `message` may be any value, and reading it may throw. */
function textOf(read: () => unknown): string {
  try {
    const value = read()
    return typeof value === 'string' ? value : inspect(value)
  } catch {
    return 'an error that cannot be shown'
  }
}

// Under Jest, the errors of Node.js itself are not instances of the global `Error`.
const isError = (it: unknown): it is Error => it instanceof Error || types.isNativeError(it)
const summaryOf = (thrown: unknown) => textOf(() => (isError(thrown) ? String(thrown) : thrown))
const stackOf = (thrown: unknown) => textOf(() => (isError(thrown) && thrown.stack) || thrown)

/** Not `inspect`: the other properties of an error may hold secrets, such as request headers. */
function logError(log: Log, subject: string, message: Message, thrown: unknown): void {
  const chain = [thrown]
  try {
    for (const it of chain) {
      if (!isError(it)) continue
      const { cause, errors } = it as Partial<AggregateError>
      for (const next of [cause, errors].flat()) {
        if (next != null && !chain.includes(next) && chain.length <= CAUSES_MAX) chain.push(next)
      }
    }
  } catch {
    // A getter threw. The causes so far are logged.
  }
  const detail = `event ${message.id}: ${chain.map(stackOf).join('\ncaused by ')}`
  log.warn(subject, detail, chain.map(summaryOf).join(', caused by '))
}

function verdictOf(thrown: unknown): Verdict {
  if (thrown instanceof Reject) return { verb: 'reject', reason: textOf(() => thrown.message) }
  if (thrown instanceof Retry) {
    const reason = textOf(() => thrown.message)
    return { verb: 'nack', reason, delay_seconds: thrown.delaySeconds }
  }
  return { verb: 'nack', reason: summaryOf(thrown) }
}

const isThenable = (it: object) => typeof (it as { then?: unknown }).then === 'function'

/** The members of an array or a plain object, without calling getters. */
function membersOf(value: object): unknown[] {
  if (Array.isArray(value)) return value
  // Under Jest, there is more than one `Object.prototype`.
  const prototype: unknown = Object.getPrototypeOf(value)
  if (prototype && Object.getPrototypeOf(prototype)) return []
  return Object.values(Object.getOwnPropertyDescriptors(value)).map((it): unknown => it.value)
}

/**
 * Waits for the work that a handler returns, as in `items.map(async …)` or `{ a: save() }`, and
 * refuses work that has not started. `seen` has the least depth at which each object was found.
 */
async function finish(returned: unknown, depth = 0, seen?: Map<object, number>): Promise<void> {
  const result = await returned
  if (Object(result) !== result) return
  const depths = seen ?? new Map<object, number>()
  const pending: Promise<void>[] = []
  let hasGenerator = false
  const visit = (member: unknown, at: number): void => {
    if (Object(member) !== member) return
    const value = member as object
    if ((depths.get(value) ?? Infinity) <= at) return
    depths.set(value, at)
    if (types.isGeneratorObject(value)) hasGenerator = true
    else if (isThenable(value)) pending.push(finish(value, at, depths))
    else if (at < DEPTH_MAX) for (const it of membersOf(value)) visit(it, at + 1)
  }
  visit(result, depth)
  // All at once, since a rejection that nothing waits for yet would end the process.
  await Promise.all(pending)
  if (hasGenerator) throw new TypeError('the handler returned a generator, whose code has not run')
}

/** @internal Calls the handler of one worker, and reports its errors. */
export class Caller<T> {
  constructor(
    private readonly session: Session,
    private readonly queue: string,
    private readonly handler: Handler<T>,
    private readonly onError: WorkOptions['onError'],
  ) {
    if (typeof handler !== 'function') throw new TypeError('the handler must be a function')
    if (types.isGeneratorFunction(handler)) {
      throw new TypeError('the handler cannot be a generator: calling one does not run it')
    }
  }

  async call(message: Message<T>, signal: AbortSignal): Promise<Verdict> {
    const { handler, session } = this
    try {
      return await traced('process', this.queue, message.event, async (): Promise<Verdict> => {
        try {
          await session.handle(this, () => finish(handler(message, signal)))
          return { verb: 'ack' }
        } catch (thrown) {
          if (thrown instanceof Retry || thrown instanceof Reject) return verdictOf(thrown)
          if (!signal.aborted) void this.#report(thrown, message)
          throw thrown
        }
      })
    } catch (thrown) {
      return verdictOf(thrown)
    }
  }

  async #report(thrown: unknown, message: Message): Promise<void> {
    const { onError, queue } = this
    const { log } = this.session.transport.settings
    if (!onError) return logError(log, `the handler of ${queue} threw`, message, thrown)
    try {
      await onError(thrown, message)
    } catch (error) {
      logError(log, `onError of ${queue} threw`, message, error)
    }
  }
}
