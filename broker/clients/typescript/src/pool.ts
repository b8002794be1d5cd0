// The slots of a worker: it gathers messages into batches, and calls the handler for them.

import { Batch, type Delivery } from './batch.js'
import type { Message } from './events.js'
import type { Caller, Outcome } from './handler.js'
import { Judge, RELEASE, type Counts } from './judge.js'
import type { Lease, Leases } from './leases.js'
import type { WorkerParts } from './parts.js'
import type { Verdict } from './routes.js'
import { nextTurn, now, sleep } from './time.js'

// How long the messages of a cancelled handler stay leased, so that the handler can return first.
const WIND_DOWN_SECONDS = 5
// After starts of handlers have taken this long, the event loop turns.
const TURN_SECONDS = 0.01
// How many microtasks count as the start of a handler, which may compute after its first awaits.
const START_MICROTASKS = 7
// After handlers have computed for this long, acks and extensions get a moment to leave.
const SLICE_SECONDS = 0.1
const BREAK_SECONDS = 0.005

/** A handler that has not returned. It keeps its slot and keys even without its leases. */
interface Call {
  signal: AbortSignal
  deadline: number
}

/** @internal */
export class Pool<T> {
  /** A worker that follows the queue's kind clears this for a standard queue. */
  isOrdered: boolean
  isPaused = false
  graceEnds = Infinity
  readonly #parts: WorkerParts
  readonly #leases: Leases
  readonly #caller: Caller<T>
  readonly #judge: Judge<T>
  /** The batches that have no verdict yet. */
  readonly #undecided = new Set<Batch<T>>()
  /** The batches that may still take a slot: until their call and their leases have ended. */
  readonly #batches = new Set<Batch<T>>()
  /** The batches that wait for a slot, or for a call with one of their keys. */
  readonly #blocked = new Set<Batch<T>>()
  /** The latest call of each running batch, which also keeps its entry between two calls. */
  readonly #calls = new Map<Batch<T>, Call>()
  /** The messages that the application may settle itself, by their receipts. */
  readonly #inCalls = new Map<string, Delivery<T>>()
  /** The batch that takes further messages until it is due. */
  #filling?: { batch: Batch<T>; due: number }

  constructor(parts: WorkerParts, caller: Caller<T>) {
    this.#parts = parts
    this.#leases = parts.leases
    this.#caller = caller
    this.#judge = new Judge(parts, () => this.isOrdered)
    this.isOrdered = parts.options.ordered ?? parts.options.isBatched
  }

  get counts(): Counts {
    return this.#judge.counts
  }

  get isDeciding(): boolean {
    return this.#undecided.size > 0
  }

  get isIdle(): boolean {
    return !this.isDeciding && !this.#leases.held.size
  }

  /** When the batch that is being filled starts. Infinity if there is none. */
  get batchDue(): number {
    return this.#filling?.due ?? Infinity
  }

  /** How many messages a receive may ask for. It fills one batch, so it is never divided. */
  room(): number {
    const { isBatched, batchMax } = this.#parts.options
    if (this.#filling) return batchMax - this.#filling.batch.deliveries.length

    const freeSlots = this.#freeSlots()
    if (freeSlots <= 0) return 0
    return isBatched ? batchMax : freeSlots
  }

  /** When a pool without room counts as stuck, unless something changes before. */
  stuckAt(): number {
    const isSettling = [...this.#leases.held].some((lease) => lease.isSettling)
    if (isSettling || !this.#calls.size) return Infinity

    const patience = Math.max(this.#parts.options.graceSeconds, WIND_DOWN_SECONDS)
    return Math.max(...Array.from(this.#calls.values(), (call) => call.deadline)) + patience
  }

  /** Lets every task look at a stop or pause. */
  wake(): void {
    for (const batch of this.#undecided) batch.changed.ring()
    this.#leases.changed.ring()
  }

  /** Takes the messages of one response, whose request left at `sent`. */
  async add(messages: Message<T>[], sent: number): Promise<void> {
    if (!messages.length) return
    if (this.#parts.options.isBatched) return this.#fill(messages, sent)

    const batches = messages.map((message) => this.#hold(this.#newBatch(), [message], sent))
    await this.#startInTurn(batches)
  }

  /** Starts the batch that is being filled, if there is one. */
  endFilling(): void {
    this.#filling?.batch.changed.ring()
    this.#filling = undefined
  }

  /** Takes the application's own verdict for those of the receipts whose calls are running. */
  claim(receipts: readonly string[], verb: Verdict['verb'], request: Promise<unknown>): void {
    const claimed: Lease[] = []
    for (const receipt of receipts) {
      const delivery = this.#inCalls.get(receipt)
      if (!delivery || delivery.verb || !this.#leases.held.has(delivery.lease)) continue
      delivery.verb = verb
      claimed.push(delivery.lease)
    }
    if (!claimed.length) return

    this.#judge.count(verb, claimed.length)
    this.#leases.handOver(claimed, request)
  }

  get #isHalted(): boolean {
    return this.isPaused || this.#parts.stopping.aborted
  }

  /** A batch whose acks can go with the receive no longer counts. */
  #freeSlots(): number {
    const { held } = this.#leases
    let taken = 0

    for (const batch of this.#batches) {
      if (this.#undecided.has(batch) || this.#calls.has(batch)) {
        taken++
        continue
      }
      const unsettled = batch.deliveries.filter(({ lease }) => held.has(lease))
      if (!unsettled.length) this.#batches.delete(batch)
      else if (unsettled.some(({ lease }) => !lease.isAckQueued)) taken++
    }
    return this.#parts.options.concurrency - taken
  }

  #newBatch(): Batch<T> {
    const batch = new Batch<T>()
    this.#batches.add(batch)
    this.#undecided.add(batch)
    return batch
  }

  #hold(batch: Batch<T>, messages: Message<T>[], sent: number): Batch<T> {
    for (const message of messages) {
      const lease = this.#leases.hold(message.receipt, sent, batch.changed)
      batch.deliveries.push({ message, lease })
    }
    return batch
  }

  #fill(messages: Message<T>[], sent: number): void {
    const { batchMax, batchWaitSeconds } = this.#parts.options
    // A repeated receive returns what its first attempt leased, which may no longer fit.
    if (messages.length > this.room()) this.endFilling()

    const isNew = !this.#filling
    this.#filling ??= { batch: this.#newBatch(), due: now() + batchWaitSeconds }
    const { batch } = this.#filling
    this.#hold(batch, messages, sent)

    const isFull = batch.deliveries.length >= batchMax
    if (isFull || this.#parts.slowdown.isOn || !batchWaitSeconds) this.endFilling()
    if (isNew) this.#serve(batch).catch(this.#parts.fail)
  }

  /** Lets the event loop turn between slow starts, so that short computations do not add up. */
  async #startInTurn(batches: Batch<T>[]): Promise<void> {
    let turnDue = now() + TURN_SECONDS
    let sliceEnds = now() + SLICE_SECONDS

    for (const [index, batch] of batches.entries()) {
      // The messages that a stop or pause releases share one request.
      if (index > 0 && !this.#isHalted) {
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
      this.#serve(batch).catch(this.#parts.fail)
    }
  }

  /** Whether the worker still answers for the message, or it has its verdict. */
  #isKept(delivery: Delivery<T>, time: number): boolean {
    return delivery.verb !== undefined || this.#leases.isValid(delivery.lease, time)
  }

  #isIntact(batch: Batch<T>): boolean {
    const time = now()
    return batch.deliveries.every((delivery) => this.#isKept(delivery, time))
  }

  #isWanted(batch: Batch<T>): boolean {
    return !this.#isHalted && this.#isIntact(batch)
  }

  /** When the first of the batch's leases runs out, unless it is extended. */
  #expiryOf(batch: Batch<T>): number {
    const earlier = (oldest: number, { lease, verb }: Delivery<T>) =>
      lease.renewed < oldest && !verb && this.#leases.held.has(lease) ? lease.renewed : oldest
    return batch.deliveries.reduce(earlier, Infinity) + this.#parts.options.leaseSeconds
  }

  /** Waits while the condition holds, and the deadline has not come. */
  async #waitWhile(batch: Batch<T>, condition: () => boolean, deadline: () => number) {
    while (condition() && now() < deadline() && !this.#parts.ended.aborted) {
      await batch.changed.wait(Math.min(deadline(), this.#expiryOf(batch)))
    }
  }

  /**
   * Calls the handler for the batch, and for each part into which it is narrowed down. Nothing is
   * awaited between a batch's acks and the end of its slot, so that they go with the next receive.
   */
  async #serve(batch: Batch<T>): Promise<void> {
    try {
      await this.#waitForTurn(batch)
      const mayStart = this.#isWanted(batch) && !this.#isBlocked(batch)
      if (!mayStart) return this.#judge.conclude(batch, RELEASE)

      for (const delivery of batch.deliveries) this.#inCalls.set(delivery.lease.receipt, delivery)
      do {
        const outcome = await this.#call(batch)
        if (!outcome) return
        this.#apply(batch, outcome)
      } while (batch.narrowing && (await this.#advance(batch)))
      this.#vacate(batch)
    } finally {
      for (const { lease } of batch.deliveries) this.#inCalls.delete(lease.receipt)
      this.#undecided.delete(batch)
      this.#leases.changed.ring()
    }
  }

  /** Waits until the batch is filled, and then for its slot and its keys. */
  async #waitForTurn(batch: Batch<T>): Promise<void> {
    const isFilling = () => this.#filling?.batch === batch
    if (isFilling()) {
      await this.#waitWhile(batch, () => isFilling() && this.#isWanted(batch), () => this.batchDue)
      if (isFilling()) this.endFilling()
    }

    const patienceEnds = now() + this.#parts.options.handlerTimeoutSeconds
    const mustWait = () => this.#isBlocked(batch) && this.#isWanted(batch)
    this.#blocked.add(batch)
    await this.#waitWhile(batch, mustWait, () => patienceEnds)
    this.#blocked.delete(batch)
  }

  /** The broker frees a key when its lease ends, although its handler may still run. */
  #isBlocked(batch: Batch<T>): boolean {
    if (this.#calls.size >= this.#parts.options.concurrency) return true
    if (!this.isOrdered) return false

    const keys = new Set(batch.deliveries.map(({ message }) => message.key))
    for (const [running, call] of this.#calls) {
      for (const { message, lease } of running.deliveries) {
        if (!keys.has(message.key)) continue
        // Messages that a subscription delivered without a key are ordered too, under its name.
        if (message.key !== undefined || call.signal.aborted || lease.isHandedOver) return true
      }
    }
    return false
  }

  #apply(batch: Batch<T>, outcome: Outcome): void {
    if (this.#isIntact(batch)) this.#judge.apply(batch, outcome)
    else this.#judge.conclude(batch, RELEASE)
    if (this.#parts.slowdown.isOn) this.endFilling()
  }

  /** Returns whether another part of the batch gets a call. If not, the rest is released. */
  async #advance(batch: Batch<T>): Promise<boolean> {
    // Calls that never wait must not keep verdicts and extensions from leaving.
    await nextTurn()
    if (this.#isWanted(batch) && this.#judge.advance(batch)) return true

    this.#judge.conclude(batch, RELEASE)
    return false
  }

  /** Calls the handler once. A cancelled call has no outcome, and its batch is settled here. */
  async #call(batch: Batch<T>): Promise<Outcome | undefined> {
    const cancel = new AbortController()
    const deadline = now() + this.#parts.options.handlerTimeoutSeconds
    this.#calls.set(batch, { signal: cancel.signal, deadline })
    // The receiving loop learns when this call would count as stuck.
    this.#leases.changed.ring()

    let outcome: Outcome | undefined
    const messages = batch.part.map(({ message }) => message)
    this.#caller.call(messages, cancel.signal, () => this.#judge.atStake(batch)).then((result) => {
      outcome = result
      batch.changed.ring()
      if (cancel.signal.aborted) this.#vacate(batch)
    }, this.#parts.fail)

    const isRunning = () => !outcome && this.#isIntact(batch)
    await this.#waitWhile(batch, isRunning, () => Math.min(deadline, this.graceEnds))
    if (outcome) return outcome

    // A cancelled handler that returns has not necessarily done its work.
    const verdict = this.#cancel(batch, cancel, deadline)
    await this.#windDown(batch, () => !outcome)
    this.#judge.conclude(batch, verdict)
    return undefined
  }

  /** Aborts the signal of the current call. Returns the verdict of its messages. */
  #cancel(batch: Batch<T>, cancel: AbortController, deadline: number): Verdict {
    const { queue, options, log, slowdown, ended } = this.#parts
    const isLost = !ended.aborted && !this.#isIntact(batch)
    let reason = isLost ? 'the lease is lost' : 'the worker is stopping'
    let verdict = RELEASE

    if (now() >= deadline) {
      reason = `the handler timed out after ${options.handlerTimeoutSeconds} s`
      verdict = { verb: 'nack', reason }
      log.warn(`cancelling a handler of ${queue}`, reason)
      slowdown.countFailure(batch.part.map(({ message }) => message))
      if (slowdown.isOn) this.endFilling()
    }

    cancel.abort(new DOMException(reason, 'AbortError'))
    return verdict
  }

  /** Gives a cancelled handler time to return, while it has messages. */
  #windDown(batch: Batch<T>, isRunning: () => boolean): Promise<void> {
    const windDownEnds = now() + WIND_DOWN_SECONDS
    // Each lease is looked at, since that is what ends an expired one.
    const kept = () => batch.deliveries.filter((delivery) => this.#isKept(delivery, now()))
    return this.#waitWhile(batch, () => isRunning() && kept().length > 0, () => windDownEnds)
  }

  /** Frees the slot and the keys of a batch whose last call has returned. */
  #vacate(batch: Batch<T>): void {
    this.#calls.delete(batch)
    for (const waiter of [...this.#blocked, this.#leases]) waiter.changed.ring()
  }
}
