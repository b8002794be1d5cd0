// A worker: one loop that receives for the free slots, and one task for each message.

import { randomUUID } from 'node:crypto'
import { setMaxListeners } from 'node:events'
import { setImmediate } from 'node:timers/promises'
import { types } from 'node:util'
import { assertOurs, HandlersStuckError, MillraceError } from './errors.js'
import { readMessages, type Message, type Received } from './events.js'
import { Reject, Retry, textOf, verdictOf, type Handler } from './handler.js'
import { Leases, type Lease } from './leases.js'
import { check, workSettings, type WorkOptions } from './options.js'
import { Routes, type Verdict } from './routes.js'
import type { Session } from './session.js'
import { askedPause, backoff, now, Retries, sleep } from './time.js'
import { traced } from './tracing.js'

const POLL_SECONDS_MAX = 20
// Between the starts of two long polls that return nothing.
const POLL_INTERVAL_SECONDS = 0.5
const RETRY_AFTER_SECONDS_MAX = 30
// How long the message of a cancelled handler stays leased, so that the handler can return first.
const WIND_DOWN_SECONDS = 5
const RELEASE: Verdict = { verb: 'release' }

/** A handler that has not returned. It keeps its slot and key even without its lease. */
interface Call {
  lease: Lease
  key?: string
  signal: AbortSignal
  deadline: number
}

/** Calls a handler for the messages of a queue. `Queue.work` creates it, and it runs once. */
export class Worker<T = unknown> {
  readonly #session: Session
  readonly #queue: string
  readonly #handler: Handler<T>
  readonly #options: Required<WorkOptions>
  readonly #routes: Routes
  readonly #leases: Leases
  readonly #calls = new Set<Call>()
  /** The leases of messages that wait for a call with their key. */
  readonly #blocked = new Set<Lease>()
  readonly #stopping = new AbortController()
  readonly #ended = new AbortController()
  #graceEnds = Infinity
  /** The name of a receive, and whether one with that name may have leased messages. */
  #attempt = randomUUID()
  #mayHoldLeases = false
  #hasRun = false
  #error?: Error

  /** @internal */
  constructor(
    session: Session, queue: string, path: string, handler: Handler<T>, options: WorkOptions,
  ) {
    if (typeof handler !== 'function') throw new TypeError('the handler must be a function')
    if (types.isGeneratorFunction(handler)) {
      throw new TypeError('the handler cannot be a generator: calling one does not run it')
    }
    this.#session = session
    this.#queue = queue
    this.#handler = handler
    this.#options = workSettings(options)
    const { leaseSeconds } = this.#options
    const { signal } = this.#ended
    setMaxListeners(0, signal)
    // A frozen node must leave time to try the others before a lease ends.
    const timeout = Math.min(session.transport.settings.requestTimeout, leaseSeconds / 6)
    this.#routes = new Routes(session.transport, path, { timeout, signal })
    this.#leases = new Leases(this.#routes, leaseSeconds, signal, this.#fail)
  }

  /**
   * Works until `stop` is called or `signal` is aborted, and resolves when the messages are
   * settled. Waits out an absent broker, and rejects with an error whose cause is permanent.
   */
  async run({ signal }: { signal?: AbortSignal } = {}): Promise<void> {
    if (this.#hasRun) throw new Error('a worker runs only once: call `work` again')
    this.#hasRun = true
    const stop = () => this.stop()
    if (signal?.aborted) stop()
    signal?.addEventListener('abort', stop)
    try {
      await this.#session.supervise(stop, () => this.#work())
    } finally {
      signal?.removeEventListener('abort', stop)
    }
  }

  /** Stops receiving, and cancels the handlers that outlast the grace. Await `run` for the end. */
  stop({ graceSeconds = this.#options.graceSeconds }: { graceSeconds?: number } = {}): void {
    check(graceSeconds >= 0, 'graceSeconds cannot be negative')
    this.#graceEnds = Math.min(this.#graceEnds, now() + Number(graceSeconds))
    this.#stopping.abort()
    for (const lease of this.#leases.held) lease.changed.ring()
    this.#leases.changed.ring()
  }

  get #isStopping(): boolean {
    return this.#stopping.signal.aborted
  }

  readonly #fail = (error: unknown): void => {
    this.#error ??= error as Error
    this.stop()
  }

  async #work(): Promise<void> {
    const { held, changed } = this.#leases
    const { timeout, warn } = this.#routes.transport.settings
    let isReceiving = true
    this.#leases.keepExtending().catch(this.#fail)
    void this.#keepReceiving().catch(this.#fail).then(() => {
      isReceiving = false
      this.#leases.expectReceive(false)
      changed.ring()
    })
    let giveUp = Infinity
    while ((isReceiving || held.size) && now() < giveUp) {
      if (this.#isStopping && [...held].every((it) => it.isSettling)) {
        // With the broker away, a stop waits no longer than a lease lasts.
        giveUp = Math.min(giveUp, now() + Math.min(this.#options.leaseSeconds, timeout))
      }
      await changed.wait(giveUp)
    }
    if (held.size) warn(`the worker of ${this.#queue} stopped`, `${held.size} unsettled`)
    if (isReceiving) this.#warnOfLeases('no node responded in time')
    // Taken first, since the abort fails the requests that are left.
    const error = this.#error
    this.#ended.abort()
    changed.ring()
    if (error) throw error
  }

  /** A message whose ack can go with the receive no longer counts. */
  #freeSlots(): number {
    const { held, acks } = this.#leases
    const withoutLease = [...this.#calls].filter((it) => !held.has(it.lease))
    return this.#options.concurrency - held.size - withoutLease.length + acks.length
  }

  async #waitForSlot(): Promise<void> {
    const { held, changed } = this.#leases
    const patience = Math.max(this.#options.graceSeconds, WIND_DOWN_SECONDS)
    while (!this.#isStopping && this.#freeSlots() <= 0) {
      const deadlines = Array.from(this.#calls, (it) => it.deadline)
      const mayChange = !deadlines.length || [...held].some((it) => it.isSettling)
      const stuckAt = mayChange ? Infinity : Math.max(...deadlines) + patience
      if (now() >= stuckAt) {
        throw new HandlersStuckError(`the handlers of ${this.#queue} ignore their signal`)
      }
      await changed.wait(stuckAt)
    }
    // Lets the handlers that return in this turn of the event loop share the request.
    await setImmediate()
  }

  async #keepReceiving(): Promise<void> {
    let failures = 0
    for (;;) {
      this.#leases.expectReceive(true)
      await this.#waitForSlot()
      if (this.#isStopping) break
      let pause: number
      try {
        pause = await this.#receive()
        failures = 0
      } catch (error) {
        assertOurs(error)
        if (!error.transient) throw error
        if (!this.#isStopping) this.#routes.warnOfRetry(error)
        pause = Math.max(backoff(++failures), Math.min(askedPause(error), RETRY_AFTER_SECONDS_MAX))
      }
      if (pause <= 0) continue
      this.#leases.expectReceive(false)
      await sleep(pause, this.#stopping.signal)
    }
    this.#leases.expectReceive(false)
    if (!this.#mayHoldLeases) return
    // Asks what the last receive has leased, in order to release it, until `#work` gives up.
    const { signal } = this.#ended
    await new Retries(Infinity, { signal, harmless: true })
      .run(() => this.#receive())
      .catch((error: unknown) => signal.aborted || this.#warnOfLeases(error))
  }

  #warnOfLeases(cause: unknown): void {
    const subject = `the last receive of ${this.#queue} may have left messages leased`
    this.#routes.transport.settings.warn(subject, cause)
  }

  /** Makes one attempt. Returns how long to pause before the next. */
  async #receive(): Promise<number> {
    const { ordered, leaseSeconds } = this.#options
    const { transport } = this.#routes
    const onePerKey = ordered && transport.supports('max_per_key')
    const max = ordered && !onePerKey ? 1 : Math.max(this.#freeSlots(), 1)
    const acks = this.#leases.acks.splice(0)
    // Acks are confirmed at once. A lease counts from the start of its poll, so that is short.
    const longest = Math.min(Math.floor(leaseSeconds / 3), POLL_SECONDS_MAX)
    const wait = acks.length || this.#isStopping ? 0 : longest
    if (wait) this.#leases.expectReceive(false)
    // A name costs the acks a commit of their own, so a busy unordered worker goes without.
    const attempt = ordered || wait || this.#mayHoldLeases ? this.#attempt : undefined
    const fields = {
      max,
      max_per_key: onePerKey ? 1 : undefined,
      attempt,
      ack: acks.length ? acks.map((it) => it.receipt) : undefined,
      wait_seconds: wait,
      visibility_seconds: leaseSeconds,
    }
    const hangUp = wait ? this.#stopping.signal : undefined
    const sent = now()
    let messages: Message<T>[]
    try {
      const response = await this.#routes.post('receive', fields, { wait, hangUp, urgent: true })
      messages = readMessages(response.list<Received>('messages'), response.text)
      this.#leases.confirm(acks, response.member('failed') ?? [])
    } catch (error) {
      this.#leases.confirm(acks)
      if (attempt && error instanceof MillraceError) {
        this.#mayHoldLeases ||= error.inDoubt || error.status === 503
      }
      if (onePerKey && error instanceof MillraceError) {
        if (error.code === 'conflicting_settings') error.message += '; `ordered` needs a FIFO queue'
        // The caller repeats the request without the feature, and under the same name.
        if (transport.dropIfUnsupported('max_per_key', error)) error.transient = true
      }
      throw error
    }
    // An interrupted poll can come back empty although the leader has leased.
    this.#mayHoldLeases = wait > 0 && !messages.length && this.#isStopping
    // A name is used up by its response: after a release it would repeat a receipt.
    if (!this.#mayHoldLeases) this.#attempt = randomUUID()
    for (const message of messages) {
      this.#serve(message, this.#leases.hold(message.receipt, sent)).catch(this.#fail)
    }
    return wait && !messages.length ? sent + POLL_INTERVAL_SECONDS - now() : 0
  }

  /** Waits while the condition holds, the lease lasts, and the deadline has not come. */
  async #waitWhile(lease: Lease, condition: () => boolean, deadline: () => number) {
    while (condition() && this.#leases.isValid(lease) && now() < deadline()) {
      await lease.changed.wait(Math.min(deadline(), lease.renewed + this.#options.leaseSeconds))
    }
  }

  async #serve(message: Message<T>, lease: Lease): Promise<void> {
    const { key } = message
    // The broker frees a key when its lease ends, although a cancelled handler may still run.
    // Messages that a subscription delivered without a key are ordered too, under its name.
    const blocks = (it: Call) => it.key === key && (key !== undefined || it.signal.aborted)
    const isBlocked = () => this.#options.ordered && [...this.#calls].some(blocks)
    const deadline = now() + this.#options.handlerTimeoutSeconds
    this.#blocked.add(lease)
    await this.#waitWhile(lease, () => !this.#isStopping && isBlocked(), () => deadline)
    this.#blocked.delete(lease)
    const mayStart = this.#leases.isValid(lease) && !this.#isStopping && !isBlocked()
    const verdict = mayStart ? await this.#handle(message, lease) : RELEASE
    if (this.#leases.isValid(lease)) this.#leases.settle(lease, verdict)
  }

  async #handle(message: Message<T>, lease: Lease): Promise<Verdict> {
    const { handlerTimeoutSeconds: timeout } = this.#options
    const cancel = new AbortController()
    const call = { lease, key: message.key, signal: cancel.signal, deadline: now() + timeout }
    let outcome: Verdict | undefined
    this.#calls.add(call)
    // The receiving loop learns when this call would count as stuck.
    this.#leases.changed.ring()
    this.#call(message, cancel.signal).then((verdict) => {
      outcome = verdict
      this.#calls.delete(call)
      for (const it of [lease, ...this.#blocked, this.#leases]) it.changed.ring()
    }, this.#fail)
    await this.#waitWhile(lease, () => !outcome, () => Math.min(call.deadline, this.#graceEnds))
    if (outcome) return outcome

    let verdict = RELEASE
    let reason = this.#leases.isValid(lease) ? 'the worker is stopping' : 'the lease is lost'
    if (now() >= call.deadline) {
      reason = `the handler timed out after ${timeout} s`
      verdict = { verb: 'nack', reason }
      this.#routes.transport.settings.warn(`cancelling a handler of ${this.#queue}`, reason)
    }
    cancel.abort(new DOMException(reason, 'AbortError'))
    // A cancelled handler that returns has not necessarily done its work.
    const windDownEnds = now() + WIND_DOWN_SECONDS
    await this.#waitWhile(lease, () => !outcome, () => windDownEnds)
    return verdict
  }

  async #call(message: Message<T>, signal: AbortSignal): Promise<Verdict> {
    const handler = this.#handler
    try {
      await traced('process', this.#queue, message.event, async () => {
        if (types.isGeneratorObject(await this.#session.handle(() => handler(message, signal)))) {
          throw new TypeError('the handler returned a generator, whose code has not run')
        }
      })
      return { verb: 'ack' }
    } catch (thrown) {
      if (!(thrown instanceof Retry || thrown instanceof Reject || signal.aborted)) {
        const stack = textOf(() => (thrown instanceof Error && thrown.stack) || thrown)
        const detail = `event ${message.id}: ${stack}`
        this.#routes.transport.settings.warn(`the handler of ${this.#queue} threw`, detail)
      }
      return verdictOf(thrown)
    }
  }
}
