// What a handler is, and what its result means for its message.

// Programs with an older `lib` lack `ErrorOptions`.
/// <reference lib="es2022.error" preserve="true" />

import { inspect, types } from 'node:util'
import { Message } from './events.js'
import { Handling } from './handling.js'
import type { Log } from './log.js'
import { check, type WorkSettings } from './options.js'
import { finishReturned } from './returned.js'
import type { Verdict } from './routes.js'
import type { Session } from './session.js'
import { checkOptions } from './spelling.js'
import { traced, tracedBatch } from './tracing.js'

/**
 * Returning acks the message, and throwing nacks it. `signal` is aborted when the lease is lost or
 * the time is over, and the outcome is then ignored. Blocking the event loop loses all leases.
 */
export type Handler<T = unknown> = (message: Message<T>, signal: AbortSignal) => unknown

/**
 * Like `Handler`, for the messages that it does not settle itself. After an error it gets them
 * again in halves, until the bad ones are alone, so it can see a message several times.
 */
export type BatchHandler<T = unknown> = (messages: Message<T>[], signal: AbortSignal) => unknown

/** @internal How a call has ended. `Retry` and `Reject` are no failures. */
export interface Outcome {
  verdict: Verdict
  hasFailed: boolean
  /** The receipt of the message that a `Reject` names. */
  namedReceipt?: string
}

/** The messages that an error would nack. Undefined if it would narrow their batch down. */
type AtStake = () => Message[] | undefined

const DELAY_SECONDS_MAX = 3_162_240_000
const CAUSES_MAX = 10

/** Not a property of `Reject`, which could clash with one of an application's subclass. */
const namedReceipts = new WeakMap<Error, string>()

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

  /**
   * In a batch handler, `only` names the bad message, and the others get another call. Without it,
   * the batch is narrowed down.
   */
  constructor(reason?: string, options?: ErrorOptions | { only?: Message; cause?: unknown }) {
    super(reason, options)
    const only = (options as { only?: Message } | undefined)?.only
    if (only == null) return

    if (!(only instanceof Message)) throw new TypeError('`only` must be a message of the handler')
    namedReceipts.set(this, only.receipt)
  }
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

/**
 * The `Retry` or `Reject` that was thrown, also in an `AggregateError` that has nothing else. A
 * `cause` does not count: whoever wraps a verdict in a new error has decided against it.
 */
function findVerdict(thrown: unknown, depth = 0): Retry | Reject | undefined {
  if (thrown instanceof Retry || thrown instanceof Reject) return thrown
  if (!(thrown instanceof AggregateError) || depth >= CAUSES_MAX) return undefined
  if (!Array.isArray(thrown.errors)) return undefined

  const verdicts = thrown.errors.map((error) => findVerdict(error, depth + 1))
  if (verdicts.includes(undefined)) return undefined

  // While one part may still succeed, the message must come back.
  return verdicts.find((verdict) => verdict instanceof Retry) ?? verdicts[0]
}

function outcomeOf(thrown: Retry | Reject): Outcome {
  const reason = textOf(() => thrown.message)
  const verdict: Verdict = thrown instanceof Retry
    ? { verb: 'nack', reason, delay_seconds: thrown.delaySeconds }
    : { verb: 'reject', reason }
  return { verdict, hasFailed: false, namedReceipt: namedReceipts.get(thrown) }
}

/** @internal */
export function checkHandler(handler: unknown): void {
  if (typeof handler !== 'function') throw new TypeError('the handler must be a function')
  if (types.isGeneratorFunction(handler)) {
    throw new TypeError('the handler cannot be a generator: calling one does not run it')
  }
}

/** @internal Calls the handler of one worker, and reports its errors. */
export class Caller<T> {
  constructor(
    private readonly session: Session,
    private readonly queue: string,
    private readonly handler: BatchHandler<T>,
    private readonly options: WorkSettings,
  ) {}

  async call(messages: Message<T>[], signal: AbortSignal, atStake: AtStake): Promise<Outcome> {
    const { queue, options } = this
    const work = async (): Promise<Outcome> => {
      try {
        await this.#run(messages, signal)
        return { verdict: { verb: 'ack' }, hasFailed: false }
      } catch (thrown) {
        const wanted = findVerdict(thrown)
        if (wanted) return outcomeOf(wanted)

        if (!signal.aborted) this.#report(thrown, messages, atStake)
        throw thrown
      }
    }

    try {
      if (options.isBatched) return await tracedBatch(queue, messages, work)
      return await traced('process', queue, messages[0].event, work)
    } catch (thrown) {
      return { verdict: { verb: 'nack', reason: summaryOf(thrown) }, hasFailed: true }
    }
  }

  get #log(): Log {
    return this.session.transport.settings.log
  }

  #run(messages: Message<T>[], signal: AbortSignal): Promise<void> {
    const { handler } = this
    const handling = new Handling([this.session, this], this.#logIgnored)
    // The handler may change its array.
    return handling.run(() => finishReturned(handler([...messages], signal), handling), signal)
  }

  readonly #logIgnored = (error: unknown): void => {
    const subject = `a call that the handler of ${this.queue} did not wait for has failed`
    this.#log.warn(subject, summaryOf(error))
  }

  #report(thrown: unknown, messages: Message[], atStake: AtStake): void {
    const { onError, isBatched } = this.options
    const affected = isBatched ? atStake() : messages
    if (!affected) return

    if (!onError || !affected.length) {
      const example = affected[0] ?? messages[0]
      return logError(this.#log, `the handler of ${this.queue} threw`, example, thrown)
    }

    for (const message of affected) void this.#callOnError(thrown, message)
  }

  async #callOnError(thrown: unknown, message: Message): Promise<void> {
    const { onError } = this.options
    try {
      await onError?.(thrown, message)
    } catch (error) {
      logError(this.#log, `onError of ${this.queue} threw`, message, error)
    }
  }
}
