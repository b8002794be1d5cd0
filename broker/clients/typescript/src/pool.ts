// The slots of a worker: it gathers messages into batches, calls the handler, and settles them.
// A worker for single messages has batches of one.

import type { Message } from './events.js'
import type { Caller, Outcome } from './handler.js'
import type { Lease, Leases } from './leases.js'
import type { Log } from './log.js'
import type { WorkSettings } from './options.js'
import type { Verdict } from './routes.js'
import { Bell, nextTurn, now, sleep } from './time.js'

// How long the messages of a cancelled handler stay leased, so that the handler can return first.
const WIND_DOWN_SECONDS = 5
// After starts of handlers have taken this long, the event loop turns.
const TURN_SECONDS = 0.01
// How many microtasks count as the start of a handler, which may compute after its first awaits.
const START_MICROTASKS = 6
// After handlers have computed for this long, acks and extensions get a moment to leave.
const SLICE_SECONDS = 0.1
const BREAK_SECONDS = 0.005
// After the calls of so many messages in a row have failed, the worker slows down.
const FAILURES_MAX = 10
const RELEASE: Verdict = { verb: 'release' }

/** The verdicts of a worker and its handlers, whether or not the broker has confirmed them. */
export interface Counts {
  acks: number
  nacks: number
  rejects: number
}

interface Delivery<T> {
  readonly message: Message<T>
  readonly lease: Lease
  /** How the application has settled the message itself. */
  ownVerb?: Verdict['verb']
}

class Batch<T> {
  readonly deliveries: Delivery<T>[] = []
  /** Wakes the task that serves the batch. */
  readonly changed = new Bell()
}

/** A handler that has not returned. It keeps its slot and keys even without its leases. */
interface Call {
  signal: AbortSignal
  deadline: number
}

/** @internal What the parts of a worker share. */
export interface WorkerParts {
  queue: string
  options: WorkSettings
  leases: Leases
  log: Log
  stopping: AbortSignal
  ended: AbortSignal
  fail: (error: unknown) => void
}

/** @internal */
export class Pool<T> {
  readonly counts: Counts = { acks: 0, nacks: 0, rejects: 0 }
  /** A worker that follows the queue's kind clears this for a standard queue. */
  isOrdered: boolean
  isPaused = false
  graceEnds = Infinity
  readonly #parts: WorkerParts
  readonly #leases: Leases
  readonly #caller: Caller<T>
  /** The batches that have no verdict yet. */
  readonly #undecided = new Set<Batch<T>>()
  /** The batches that may still take a slot: until their call and their leases have ended. */
  readonly #batches = new Set<Batch<T>>()
  /** The batches that wait for a slot, or for a call with one of their keys. */
  readonly #blocked = new Set<Batch<T>>()
  readonly #calls = new Map<Batch<T>, Call>()
  /** The messages that the application may settle itself, by their receipts. */
  readonly #inCalls = new Map<string, Delivery<T>>()
  /** The batch that takes further messages until it is due. */
  #filling?: { batch: Batch<T>; due: number }
  #failuresInARow = 0
  /** Whether the latest call has failed, and had no message on its first attempt. */
  hasFailedRetry = false

  constructor(parts: WorkerParts, caller: Caller<T>) {
    this.#parts = parts
    this.#leases = parts.leases
    this.#caller = caller
    this.isOrdered = parts.options.ordered ?? parts.options.isBatched
  }

  get isDeciding(): boolean {
    return this.#undecided.size > 0
  }

  get isIdle(): boolean {
    return !this.isDeciding && !this.#leases.held.size
  }

  get isSlowed(): boolean {
    return this.#failuresInARow >= FAILURES_MAX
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
    if (this.isSlowed) return 1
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
      if (!delivery || delivery.ownVerb || !this.#leases.held.has(delivery.lease)) continue
      delivery.ownVerb = verb
      claimed.push(delivery.lease)
    }
    if (!claimed.length) return

    this.#count(verb, claimed.length)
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
    if (isFull || this.isSlowed || !batchWaitSeconds) this.endFilling()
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

  /** Whether the worker still answers for the message, or the application has settled it. */
  #isKept(delivery: Delivery<T>, time: number): boolean {
    return delivery.ownVerb !== undefined || this.#leases.isValid(delivery.lease, time)
  }

  #isIntact(batch: Batch<T>): boolean {
    const time = now()
    return batch.deliveries.every((delivery) => this.#isKept(delivery, time))
  }

  /** When the first of the batch's leases runs out, unless it is extended. */
  #expiryOf(batch: Batch<T>): number {
    const earlier = (oldest: number, { lease }: Delivery<T>) =>
      lease.renewed < oldest && !lease.isHandedOver && this.#leases.held.has(lease)
        ? lease.renewed
        : oldest
    return batch.deliveries.reduce(earlier, Infinity) + this.#parts.options.leaseSeconds
  }

  /** Waits while the condition holds, and the deadline has not come. */
  async #waitWhile(batch: Batch<T>, condition: () => boolean, deadline: () => number) {
    while (condition() && now() < deadline() && !this.#parts.ended.aborted) {
      await batch.changed.wait(Math.min(deadline(), this.#expiryOf(batch)))
    }
  }

  async #serve(batch: Batch<T>): Promise<void> {
    const isWanted = () => !this.#isHalted && this.#isIntact(batch)
    const isFilling = () => this.#filling?.batch === batch

    try {
      if (isFilling()) {
        await this.#waitWhile(batch, () => isFilling() && isWanted(), () => this.batchDue)
        if (isFilling()) this.endFilling()
      }

      const patienceEnds = now() + this.#parts.options.handlerTimeoutSeconds
      const mustWait = () => this.#isBlocked(batch) && isWanted()
      this.#blocked.add(batch)
      await this.#waitWhile(batch, mustWait, () => patienceEnds)
      this.#blocked.delete(batch)

      const mayStart = isWanted() && !this.#isBlocked(batch)
      this.#settle(batch, mayStart ? await this.#handle(batch) : RELEASE)
    } finally {
      this.#undecided.delete(batch)
      this.#leases.changed.ring()
    }
  }

  /** The broker frees a key when its lease ends, although its handler may still run. */
  #isBlocked(batch: Batch<T>): boolean {
    if (this.#calls.size >= this.#parts.options.concurrency) return true
    if (!this.isOrdered) return false

    const keys = new Set(batch.deliveries.map(({ message }) => message.key))
    for (const [running, call] of this.#calls) {
      for (const { message, ownVerb } of running.deliveries) {
        if (!keys.has(message.key)) continue
        // Messages that a subscription delivered without a key are ordered too, under its name.
        if (message.key !== undefined || call.signal.aborted || ownVerb) return true
      }
    }
    return false
  }

  /** Calls the handler. Returns the verdict of the messages that it has not settled itself. */
  async #handle(batch: Batch<T>): Promise<Verdict> {
    const { queue, options, log, ended } = this.#parts
    const { deliveries } = batch
    const cancel = new AbortController()
    const deadline = now() + options.handlerTimeoutSeconds
    this.#calls.set(batch, { signal: cancel.signal, deadline })
    for (const delivery of deliveries) this.#inCalls.set(delivery.lease.receipt, delivery)
    // The receiving loop learns when this call would count as stuck.
    this.#leases.changed.ring()

    let outcome: Outcome | undefined
    const messages = deliveries.map(({ message }) => message)
    const isSettled = (index: number) => deliveries[index].ownVerb !== undefined
    this.#caller.call(messages, cancel.signal, isSettled).then((result) => {
      outcome = result
      this.#calls.delete(batch)
      for (const waiter of [batch, ...this.#blocked, this.#leases]) waiter.changed.ring()
    }, this.#parts.fail)

    const isRunning = () => !outcome && this.#isIntact(batch)
    await this.#waitWhile(batch, isRunning, () => Math.min(deadline, this.graceEnds))
    if (outcome) {
      this.#noteEnd(batch, outcome.hasFailed)
      return this.#isIntact(batch) ? outcome.verdict : RELEASE
    }

    let verdict = RELEASE
    const isLost = !ended.aborted && !this.#isIntact(batch)
    let reason = isLost ? 'the lease is lost' : 'the worker is stopping'
    const hasTimedOut = now() >= deadline
    if (hasTimedOut) {
      reason = `the handler timed out after ${options.handlerTimeoutSeconds} s`
      verdict = { verb: 'nack', reason }
      log.warn(`cancelling a handler of ${queue}`, reason)
    }
    this.#noteEnd(batch, hasTimedOut)
    cancel.abort(new DOMException(reason, 'AbortError'))

    // A cancelled handler that returns has not necessarily done its work.
    // Each lease is looked at, since that is what ends an expired one.
    const windDownEnds = now() + WIND_DOWN_SECONDS
    const isWindingDown = () =>
      !outcome && deliveries.filter((delivery) => this.#isKept(delivery, now())).length > 0
    await this.#waitWhile(batch, isWindingDown, () => windDownEnds)
    return verdict
  }

  #noteEnd(batch: Batch<T>, hasFailed: boolean): void {
    const wasSlowed = this.isSlowed
    this.#failuresInARow = hasFailed ? this.#failuresInARow + batch.deliveries.length : 0
    this.hasFailedRetry =
      hasFailed && batch.deliveries.every(({ message }) => message.receiveCount > 1)
    if (wasSlowed || !this.isSlowed) return

    const { queue, log } = this.#parts
    const cause = `the calls of ${this.#failuresInARow} messages in a row have failed`
    log.warn(`the worker of ${queue} is slowing down`, cause)
    this.endFilling()
  }

  /** In order, a message behind a returned one of its key is released, so it cannot overtake. */
  #settle(batch: Batch<T>, verdict: Verdict): void {
    const returnedKeys = new Set<string | undefined>()
    const decided: Lease[] = []
    const behindReturned: Lease[] = []
    const time = now()

    for (const { message, lease, ownVerb } of batch.deliveries) {
      this.#inCalls.delete(lease.receipt)
      if (!ownVerb && this.#leases.isValid(lease, time)) {
        if (returnedKeys.has(message.key)) behindReturned.push(lease)
        else decided.push(lease)
      }

      const verb = ownVerb ?? verdict.verb
      if (this.isOrdered && (verb === 'nack' || verb === 'release')) returnedKeys.add(message.key)
    }

    if (verdict.verb === 'release') {
      return this.#leases.settle([...decided, ...behindReturned], RELEASE)
    }
    this.#count(verdict.verb, decided.length)
    this.#leases.settle(behindReturned, RELEASE)
    this.#leases.settle(decided, verdict)
  }

  #count(verb: Verdict['verb'], messages: number): void {
    if (verb === 'ack') this.counts.acks += messages
    if (verb === 'nack') this.counts.nacks += messages
    if (verb === 'reject') this.counts.rejects += messages
  }
}
