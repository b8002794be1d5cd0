// A worker: one loop that receives for the free slots, and one task for each message.

import { randomUUID } from 'node:crypto'
import { setMaxListeners } from 'node:events'
import { assertOurs, HandlersStuckError, MillraceError } from './errors.js'
import { Message, type Received } from './events.js'
import { Caller, type Handler } from './handler.js'
import { Leases, type Lease } from './leases.js'
import { check, workSettings, type WorkOptions, type WorkSettings } from './options.js'
import { Routes, type Verdict } from './routes.js'
import type { Session } from './session.js'
import { checkOptions, isOptions } from './spelling.js'
import { askedPause, backoff, nextTurn, now, sleep } from './time.js'

const POLL_SECONDS_MAX = 20
// Between the starts of two long polls that return nothing.
const POLL_INTERVAL_SECONDS = 0.5
const RETRY_AFTER_SECONDS_MAX = 30
// How long the message of a cancelled handler stays leased, so that the handler can return first.
const WIND_DOWN_SECONDS = 5
// After starts of handlers have taken this long, the event loop turns.
const TURN_SECONDS = 0.01
// How many microtasks count as the start of a handler, which may compute after its first awaits.
const START_MICROTASKS = 6
// After handlers have computed for this long, acks and extensions get a moment to leave.
const SLICE_SECONDS = 0.1
const BREAK_SECONDS = 0.005
const RELEASE: Verdict = { verb: 'release' }

type State =
  | 'created'
  /** It was stopped before `run`, which then ends at once. */
  | 'cancelled'
  | 'receiving'
  /** It finds out what its last receive has leased. */
  | 'stopping'
  /** It waits for its handlers, and settles their messages. */
  | 'draining'
  | 'ended'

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
  readonly #caller: Caller<T>
  readonly #options: WorkSettings
  readonly #routes: Routes
  readonly #leases: Leases
  readonly #calls = new Set<Call>()
  /** The leases of messages that wait for a call with their key. */
  readonly #blocked = new Set<Lease>()
  readonly #stopping = new AbortController()
  readonly #ended = new AbortController()
  #state: State = 'created'
  #finished?: Promise<unknown>
  #graceEnds = Infinity
  /** When a stop no longer waits for the broker. */
  #giveUp = Infinity
  /** The name of a receive, and whether one with that name may have leased messages. */
  #attempt = randomUUID()
  #mayHoldLeases = false
  #hasLoggedHoldBack = false
  #error?: Error

  /** @internal */
  constructor(
    session: Session, queue: string, path: string, handler: Handler<T>, options: WorkOptions,
  ) {
    this.#session = session
    this.#queue = queue
    this.#options = workSettings(options, this.#log)
    this.#caller = new Caller(session, queue, handler, this.#options.onError)
    const { leaseSeconds } = this.#options
    const { signal } = this.#ended
    setMaxListeners(0, signal)
    // A frozen node must leave time to try the others before a lease ends.
    const timeout = Math.min(session.transport.settings.requestTimeout, leaseSeconds / 6)
    this.#routes = new Routes(session.transport, path, { timeout, signal })
    this.#leases = new Leases(this.#routes, leaseSeconds, signal, this.#fail)
  }

  /** Whether `run` has been called and has not ended. */
  get running(): boolean {
    return ['receiving', 'stopping', 'draining'].includes(this.#state)
  }

  /** Whether it is running, and has reached the broker since its latest failed attempt. */
  get connected(): boolean {
    return this.running && this.#routes.isConnected === true
  }

  /**
   * Works until `stop` is called or `signal` is aborted, and resolves when the messages are
   * settled. Waits out an absent broker, and rejects with an error whose cause is permanent.
   * With `untilEmpty`, it works until no message is ready and it holds none. If it may not read
   * the queue's counters, a receive that finds nothing counts as that.
   */
  async run(options: { signal?: AbortSignal; untilEmpty?: boolean } = {}): Promise<void> {
    checkOptions('run', options, ['signal', 'untilEmpty'], this.#log)
    const { signal, untilEmpty = false } = options
    if (this.#finished) throw new Error('a worker runs only once: call `work` again')
    const stop = () => this.stop()
    const abandon = () => {
      this.#giveUp = 0
      stop()
      this.#leases.changed.ring()
    }
    if (signal?.aborted) stop()
    signal?.addEventListener('abort', stop)
    const hurry = (graceSeconds: number) => this.stop({ graceSeconds })
    const ended = this.#session.supervise({ stop, hurry, abandon }, () => this.#work(untilEmpty))
    this.#finished = ended.catch(() => {}).then(() => signal?.removeEventListener('abort', stop))
    return ended
  }

  /** Stops receiving, and cancels the handlers that outlast the grace. `close` also waits. */
  stop(options: { graceSeconds?: number } = {}): void {
    if (isOptions(options)) checkOptions('stop', options, ['graceSeconds'], this.#log)
    const { graceSeconds = this.#options.graceSeconds } = options
    check(graceSeconds >= 0, 'graceSeconds cannot be negative')
    this.#graceEnds = Math.min(this.#graceEnds, now() + Number(graceSeconds))
    if (this.#state === 'created') this.#state = 'cancelled'
    if (this.#state === 'receiving') this.#state = 'stopping'
    this.#stopping.abort()
    for (const lease of this.#leases.held) lease.changed.ring()
    this.#leases.changed.ring()
  }

  /** Stops, and resolves when the worker has ended. An error that ends it goes to `run`. */
  async close(options: { graceSeconds?: number } = {}): Promise<void> {
    if (this.#session.isHandling(this.#caller)) {
      throw new Error('a handler cannot wait for its own worker; call `stop`')
    }
    this.stop(options)
    await this.#finished
  }

  get #isStopping(): boolean {
    return this.#state !== 'receiving'
  }

  get #log() {
    return this.#session.transport.settings.log
  }

  readonly #fail = (error: unknown): void => {
    if (this.#state === 'ended') return
    if (!this.#error) this.#log.warn(`the worker of ${this.#queue} stops`, error)
    this.#error ??= error as Error
    this.stop()
  }

  async #work(untilEmpty: boolean): Promise<void> {
    const { held, changed } = this.#leases
    const { timeout } = this.#session.transport.settings
    this.#state = this.#state === 'created' ? 'receiving' : 'stopping'
    this.#leases.keepExtending().catch(this.#fail)
    void this.#keepReceiving(untilEmpty).catch(this.#fail).then(() => {
      if (this.#state === 'stopping') this.#state = 'draining'
      this.#leases.expectReceive(false)
      changed.ring()
    })
    // The loop below has nothing to decide before a stop, and each message would wake it.
    await sleep(Infinity, this.#stopping.signal)
    const isDraining = () => this.#state === 'draining'
    while ((!isDraining() || held.size) && now() < this.#giveUp) {
      if (this.#isStopping && [...held].every((it) => it.isSettling)) {
        // With the broker away, a stop waits no longer than a lease lasts.
        this.#giveUp = Math.min(this.#giveUp, now() + Math.min(this.#options.leaseSeconds, timeout))
      }
      await changed.wait(this.#giveUp)
    }
    if (held.size) this.#log.warn(`the worker of ${this.#queue} stopped`, `${held.size} unsettled`)
    if (!isDraining()) this.#warnOfLeases('no node responded in time')
    this.#state = 'ended'
    this.#ended.abort()
    this.#leases.abandon()
    this.#log.flush()
    if (this.#error) throw this.#error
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
    await nextTurn()
  }

  async #keepReceiving(untilEmpty: boolean): Promise<void> {
    let failures = 0
    for (;;) {
      this.#leases.expectReceive(true)
      await this.#waitForSlot()
      if (this.#isStopping) break
      let pause: number
      try {
        pause = await (untilEmpty ? this.#receiveUntilEmpty() : this.#receiveOrWait())
        failures = 0
      } catch (error) {
        assertOurs(error)
        if (!error.transient) throw error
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
    await this.#session.transport
      .retries(Infinity, { signal, harmless: true })
      .run(() => this.#receive(0))
      .catch((error: unknown) => signal.aborted || this.#warnOfLeases(error))
  }

  #warnOfLeases(cause: unknown): void {
    const subject = `the last receive of ${this.#queue} may have left messages leased`
    this.#log.warn(subject, cause)
  }

  /** Makes one attempt. Returns how long to pause before the next. */
  async #receiveOrWait(): Promise<number> {
    // Acks are confirmed at once. A lease counts from the start of its poll, so that is short.
    const longest = Math.min(Math.floor(this.#options.leaseSeconds / 3), POLL_SECONDS_MAX)
    const wait = this.#leases.acks.length ? 0 : longest
    const nextPoll = now() + POLL_INTERVAL_SECONDS
    return (await this.#receive(wait)) || !wait ? 0 : nextPoll - now()
  }

  /** Like `#receiveOrWait`, but never asks the broker to wait. */
  async #receiveUntilEmpty(): Promise<number> {
    const { held, changed } = this.#leases
    // A message that is settled meanwhile may come back, or make the next of its key ready.
    const wasIdle = !held.size
    const nextPoll = now() + POLL_INTERVAL_SECONDS
    if (await this.#receive(0)) return 0
    if (wasIdle) {
      if (!this.#isStopping && (await this.#isHoldingBack())) return nextPoll - now()
      this.stop()
    }
    this.#leases.expectReceive(false)
    while (held.size && !this.#isStopping && now() < nextPoll) await changed.wait(nextPoll)
    return 0
  }

  /** A rate limit, a pause, `max_leased` or a blocked key can keep ready messages back. */
  async #isHoldingBack(): Promise<boolean> {
    const ready = await this.#routes.countReady(this.#stopping.signal)
    if (ready && !this.#hasLoggedHoldBack) {
      this.#hasLoggedHoldBack = true
      this.#log.warn(`the worker of ${this.#queue} waits`, 'ready messages are held back')
    }
    return Boolean(ready)
  }

  /** Makes one attempt, and starts the handlers. Returns the number of messages. */
  async #receive(wait: number): Promise<number> {
    const { ordered, leaseSeconds } = this.#options
    const { transport } = this.#routes
    const onePerKey = ordered && transport.supports('max_per_key')
    const max = ordered && !onePerKey ? 1 : Math.max(this.#freeSlots(), 1)
    const acks = this.#leases.acks.splice(0)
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
      const { decoder } = transport.settings
      messages = Message.read(response.list<Received>('messages'), response.text, decoder)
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
    await this.#start(messages, sent)
    return messages.length
  }

  /** Lets the event loop turn between slow starts, so that short computations do not add up. */
  async #start(messages: Message<T>[], sent: number): Promise<void> {
    const leases = messages.map((it) => this.#leases.hold(it.receipt, sent))
    let turnDue = now() + TURN_SECONDS
    let sliceEnds = now() + SLICE_SECONDS
    for (const [at, message] of messages.entries()) {
      // The messages that a stop releases share one request.
      if (at > 0 && !this.#isStopping) {
        this.#leases.expectReceive(true)
        for (let step = 0; step < START_MICROTASKS; step++) await Promise.resolve()
        if (now() > turnDue) {
          await nextTurn()
          turnDue = now() + TURN_SECONDS
        }
      }
      if (now() > sliceEnds) {
        this.#leases.expectReceive(false)
        await sleep(BREAK_SECONDS)
        sliceEnds = now() + SLICE_SECONDS
      }
      this.#serve(message, leases[at]).catch(this.#fail)
    }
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
    this.#caller.call(message, cancel.signal).then((verdict) => {
      outcome = verdict
      this.#calls.delete(call)
      for (const it of [lease, ...this.#blocked, this.#leases]) it.changed.ring()
    }, this.#fail)
    await this.#waitWhile(lease, () => !outcome, () => Math.min(call.deadline, this.#graceEnds))
    if (outcome) return outcome

    let verdict = RELEASE
    const isLost = this.running && !this.#leases.isValid(lease)
    let reason = isLost ? 'the lease is lost' : 'the worker is stopping'
    if (now() >= call.deadline) {
      reason = `the handler timed out after ${timeout} s`
      verdict = { verb: 'nack', reason }
      this.#log.warn(`cancelling a handler of ${this.#queue}`, reason)
    }
    cancel.abort(new DOMException(reason, 'AbortError'))
    // A cancelled handler that returns has not necessarily done its work.
    const windDownEnds = now() + WIND_DOWN_SECONDS
    await this.#waitWhile(lease, () => !outcome, () => windDownEnds)
    return verdict
  }
}
