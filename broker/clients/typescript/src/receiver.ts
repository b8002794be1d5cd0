// The loop of a worker that receives messages whenever its pool has room.

import { randomUUID } from 'node:crypto'
import { assertOurs, HandlersStuckError, MillraceError } from './errors.js'
import { Message, type Received } from './events.js'
import type { Response } from './http.js'
import type { Leases } from './leases.js'
import type { WorkerParts } from './parts.js'
import type { Pool } from './pool.js'
import type { Routes } from './routes.js'
import { askedPause, backoff, nextTurn, now, sleep } from './time.js'

const POLL_SECONDS_MAX = 20
// Between the starts of two polls that return nothing.
const POLL_INTERVAL_SECONDS = 0.5
const RETRY_AFTER_SECONDS_MAX = 30

/** @internal */
export class Receiver<T> {
  readonly #parts: WorkerParts
  readonly #leases: Leases
  readonly #routes: Routes
  readonly #pool: Pool<T>
  /** The name of a receive, and whether one with that name may have leased messages. */
  #attempt = randomUUID()
  #mayHoldLeases = false
  #hasLoggedHoldBack = false
  /** Whether the next receive passes the failing messages, and whether the last found none. */
  #isUntried = false
  #hasFoundNoUntried = false

  constructor(parts: WorkerParts, routes: Routes, pool: Pool<T>) {
    this.#parts = parts
    this.#leases = parts.leases
    this.#routes = routes
    this.#pool = pool
  }

  /** Receives until the worker stops. With `onEmpty`, it never asks the broker to wait. */
  async run(onEmpty?: () => void): Promise<void> {
    let failures = 0

    while (await this.#waitUntilDue()) {
      let pause: number
      try {
        pause = await this.#takeTurn(onEmpty)
        failures = 0
      } catch (error) {
        assertOurs(error)
        if (!error.transient) throw error
        pause = Math.max(backoff(++failures), Math.min(askedPause(error), RETRY_AFTER_SECONDS_MAX))
      }

      if (pause <= 0) continue
      this.#leases.expectReceive(false)
      await sleep(pause, this.#parts.stopping)
    }

    this.#leases.expectReceive(false)
    if (this.#mayHoldLeases) await this.#repeatLastReceive()
  }

  warnOfLeases(cause: unknown): void {
    const { queue, log } = this.#parts
    log.warn(`the last receive of ${queue} may have left messages leased`, cause)
  }

  get #isStopping(): boolean {
    return this.#parts.stopping.aborted
  }

  /** Asks what the last receive has leased, in order to release it, until the worker gives up. */
  async #repeatLastReceive(): Promise<void> {
    const signal = this.#parts.ended
    this.#isUntried = false
    await this.#routes.transport
      .retries(Infinity, { signal, harmless: true })
      .run(() => this.#receive(0))
      .catch((error: unknown) => signal.aborted || this.warnOfLeases(error))
  }

  /** Waits until the next receive may start. Returns false if the worker stops instead. */
  async #waitUntilDue(): Promise<boolean> {
    const pool = this.#pool

    for (;;) {
      this.#isUntried = false
      await this.#waitForRoom()
      // Lets the handlers that return in this turn of the event loop share the request.
      await nextTurn()

      if (this.#parts.slowdown.isOn) await this.#slowDown()
      this.#hasFoundNoUntried = false

      if (this.#isStopping) return false
      if (!pool.isPaused && pool.room()) return true
    }
  }

  async #waitForRoom(): Promise<void> {
    const leases = this.#leases
    const pool = this.#pool

    while (!this.#isStopping) {
      leases.expectReceive(!pool.isPaused)
      if (pool.isPaused) {
        await leases.changed.wait()
        continue
      }
      if (pool.room()) return

      // A batch keeps its slot while its nacks are sent, and its acks must not wait for that.
      leases.flushAcks()
      const stuckAt = pool.stuckAt()
      if (now() >= stuckAt) {
        throw new HandlersStuckError(`the handlers of ${this.#parts.queue} ignore their signal`)
      }
      await leases.changed.wait(stuckAt)
    }
  }

  /** A slowed worker takes all untried messages, and between them one other after each pause. */
  async #slowDown(): Promise<void> {
    const { slowdown } = this.#parts
    const isPassing = slowdown.wantsUntried && this.#routes.transport.supports('untried')
    this.#isUntried = isPassing && !this.#hasFoundNoUntried
    if (this.#isUntried) return

    const pauseEnds = now() + slowdown.nextPause(isPassing)
    this.#leases.expectReceive(false)
    while (slowdown.isOn && !this.#isStopping && now() < pauseEnds) {
      await this.#leases.changed.wait(pauseEnds)
    }
  }

  /** Makes one attempt. Returns how long to pause before the next. */
  #takeTurn(onEmpty?: () => void): Promise<number> {
    if (this.#isUntried) return this.#receiveUntried()
    return onEmpty ? this.#receiveUntilEmpty(onEmpty) : this.#receiveOrWait()
  }

  /** Such a receive cannot wait, and an empty one does not show that the queue is empty. */
  async #receiveUntried(): Promise<number> {
    this.#hasFoundNoUntried = !(await this.#receive(0))
    return 0
  }

  async #receiveOrWait(): Promise<number> {
    // Acks are confirmed at once.
    if (this.#leases.hasAcks) {
      await this.#receive(0)
      return 0
    }

    // A lease counts from the start of its poll, so that is short. It ends before a batch is due.
    const untilBatch = Math.max(this.#pool.batchDue - now(), 0)
    const longest = Math.min(this.#parts.options.leaseSeconds / 3, POLL_SECONDS_MAX, untilBatch)
    const nextPoll = now() + POLL_INTERVAL_SECONDS
    const received = await this.#receive(Math.floor(longest))
    return received ? 0 : nextPoll - now()
  }

  /** Like `#receiveOrWait`, but never asks the broker to wait. */
  async #receiveUntilEmpty(onEmpty: () => void): Promise<number> {
    const pool = this.#pool
    // A message that is settled meanwhile may come back, or make the next of its key ready.
    const wasIdle = pool.isIdle
    const nextPoll = now() + POLL_INTERVAL_SECONDS
    if (await this.#receive(0)) return 0

    pool.endFilling()
    if (wasIdle) {
      if (!this.#isStopping && (await this.#isHoldingBack())) return nextPoll - now()
      onEmpty()
    }

    this.#leases.expectReceive(false)
    while (!pool.isIdle && !this.#isStopping && now() < nextPoll) {
      await this.#leases.changed.wait(nextPoll)
    }
    return 0
  }

  /** A rate limit, a pause, `max_leased` or a blocked key can keep ready messages back. */
  async #isHoldingBack(): Promise<boolean> {
    const { queue, log, stopping } = this.#parts
    const ready = await this.#routes.countReady(stopping)

    if (ready && !this.#hasLoggedHoldBack) {
      this.#hasLoggedHoldBack = true
      log.warn(`the worker of ${queue} waits`, 'ready messages are held back')
    }
    return Boolean(ready)
  }

  /** Makes one attempt, and hands its messages to the pool. Returns their number. */
  async #receive(wait: number): Promise<number> {
    const sent = now()
    let messages: Message<T>[]
    try {
      messages = await this.#request(wait)
    } catch (error) {
      if (!this.#dropOrderFor(error)) throw error
      return this.#receive(wait)
    }

    // An interrupted poll can come back empty although the leader has leased.
    this.#mayHoldLeases = wait > 0 && !messages.length && this.#isStopping
    // A name is used up by its response: after a release it would repeat a receipt.
    if (!this.#mayHoldLeases) this.#attempt = randomUUID()

    await this.#pool.add(messages, sent)
    return messages.length
  }

  /** Whether the error shows that a worker which follows the kind has a standard queue. */
  #dropOrderFor(error: unknown): boolean {
    const isConflict = error instanceof MillraceError && error.code === 'conflicting_settings'
    if (!isConflict || !this.#pool.isOrdered) return false

    if (this.#parts.options.ordered) {
      error.message += '; `ordered` needs a FIFO queue'
      return false
    }
    this.#pool.isOrdered = false
    return true
  }

  async #request(wait: number): Promise<Message<T>[]> {
    const { options, slowdown, stopping } = this.#parts
    const { transport } = this.#routes
    const { isOrdered } = this.#pool
    const limitsKeys = isOrdered && transport.supports('max_per_key')
    const untried = this.#isUntried || undefined
    const takesOne = (isOrdered && !limitsKeys) || (slowdown.isOn && !untried)
    const max = takesOne ? 1 : Math.max(this.#pool.room(), 1)
    const acks = this.#leases.takeAcks()
    if (wait) this.#leases.expectReceive(false)

    // A name costs the acks a commit of their own, so a busy unordered worker goes without.
    const attempt = isOrdered || wait || this.#mayHoldLeases ? this.#attempt : undefined
    const fields = {
      max,
      max_per_key: limitsKeys ? options.batchMax : undefined,
      untried,
      attempt,
      ack: acks.length ? acks.map((lease) => lease.receipt) : undefined,
      wait_seconds: wait,
      visibility_seconds: options.leaseSeconds,
    }
    const hangUp = wait ? stopping : undefined

    try {
      const response = await this.#routes.post('receive', fields, { wait, hangUp, urgent: true })
      const items = response.list<Received>('messages')
      const messages = Message.read<T>(items, response.text, transport.settings.decoder)
      this.#leases.confirm(acks, response.member('failed') ?? [])
      this.#warnOfBrokenOrder(response)
      return messages
    } catch (error) {
      this.#leases.confirm(acks)
      assertOurs(error)
      if (attempt) this.#mayHoldLeases ||= error.inDoubt || error.status === 503
      // The caller repeats the request without the feature, and under the same name.
      // A broker that lacks `max_per_key` lacks `untried` too, so that goes first.
      const feature = untried ? 'untried' : limitsKeys && 'max_per_key'
      if (feature && transport.dropIfUnsupported(feature, error)) error.transient = true
      throw error
    }
  }

  #warnOfBrokenOrder(response: Response): void {
    const { queue, options, log } = this.#parts
    const isUnaware = options.ordered === undefined && !options.isBatched
    if (!isUnaware || options.concurrency === 1 || response.queueKind !== 'fifo') return

    log.once(
      `${queue} is a FIFO queue, but its worker handles messages of one key at the same time; ` +
        'set `ordered: true`, or `ordered: false` if their order does not matter',
    )
  }
}
