// Decides from a handler's result which messages to ack, nack, reject or release.

import type { Batch, Delivery } from './batch.js'
import type { Message } from './events.js'
import type { Outcome } from './handler.js'
import type { Lease } from './leases.js'
import { FAILURES_MAX, Narrowing } from './narrowing.js'
import type { WorkerParts } from './parts.js'
import type { Verdict } from './routes.js'
import { now } from './time.js'

/** @internal */
export const RELEASE: Verdict = { verb: 'release' }

/** The verdicts of a worker and its handlers, whether or not the broker has confirmed them. */
export interface Counts {
  acks: number
  nacks: number
  rejects: number
}

const unsettled = <T>(deliveries: Delivery<T>[]) => deliveries.filter(({ verb }) => !verb)
const messagesOf = <T>(deliveries: Delivery<T>[]) => deliveries.map(({ message }) => message)

/** @internal */
export class Judge<T> {
  readonly counts: Counts = { acks: 0, nacks: 0, rejects: 0 }
  readonly #parts: WorkerParts
  readonly #isOrdered: () => boolean

  constructor(parts: WorkerParts, isOrdered: () => boolean) {
    this.#parts = parts
    this.#isOrdered = isOrdered
  }

  /** The messages that an error of the current call would nack. Undefined if it would narrow. */
  atStake(batch: Batch<T>): Message<T>[] | undefined {
    return this.#canDivide(batch) ? undefined : messagesOf(unsettled(this.#failing(batch)))
  }

  /** The messages that are still unsettled afterwards wait in `batch.narrowing`. */
  apply(batch: Batch<T>, outcome: Outcome): void {
    const { verdict, hasFailed } = outcome
    if ((hasFailed || verdict.verb === 'reject') && this.#narrow(batch, outcome)) return
    if (hasFailed) return this.#fail(batch, verdict)

    if (verdict.verb === 'nack') this.conclude(batch, verdict)
    else this.#give(batch, batch.part, verdict)
    this.#countSuccess(batch)
  }

  /** Gives the verdict to the messages of the current call, and releases the waiting parts. */
  conclude(batch: Batch<T>, verdict: Verdict): void {
    this.#give(batch, batch.part, verdict)
    if (batch.narrowing) this.#give(batch, batch.deliveries, RELEASE)
  }

  /** Moves on to the part that gets the next call. Returns whether there is one. */
  advance(batch: Batch<T>): boolean {
    batch.part = batch.narrowing?.nextPart(unsettled(batch.deliveries), this.#isOrdered()) ?? []
    return batch.part.length > 0
  }

  count(verb: Verdict['verb'], messages: number): void {
    if (verb === 'ack') this.counts.acks += messages
    if (verb === 'nack') this.counts.nacks += messages
    if (verb === 'reject') this.counts.rejects += messages
  }

  #canDivide({ part }: Batch<T>): boolean {
    return this.#parts.options.narrow && part.length > 1 && part.some(({ verb }) => !verb)
  }

  /** The messages that fail with the current call, unless it is narrowed down. */
  #failing(batch: Batch<T>): Delivery<T>[] {
    if (!batch.narrowing?.isLastChance) return batch.part

    // A retry may be on its last attempt, so it fails only alone.
    const fails = (it: Delivery<T>) => it.message.receiveCount === 1 || batch.part.includes(it)
    const rest = unsettled(batch.deliveries).filter(fails)
    return rest.length ? rest : batch.part
  }

  /** Keeps a failure from the messages that it may not be about. Returns whether it has. */
  #narrow(batch: Batch<T>, outcome: Outcome): boolean {
    const named = batch.part.find(({ lease }) => lease.receipt === outcome.namedReceipt)
    if (named && batch.part.length > 1) {
      this.#give(batch, [named], outcome.verdict)
      batch.narrowing ??= new Narrowing()
      batch.narrowing.repeat(batch.part)
      this.#countSuccess(batch)
      return true
    }

    if (!this.#canDivide(batch)) return false
    this.#divide(batch, outcome.hasFailed ? outcome.verdict.reason : 'its Reject names no message')
    return true
  }

  #divide(batch: Batch<T>, cause?: string): void {
    const { queue, log } = this.#parts
    batch.narrowing ??= new Narrowing()
    if (!batch.narrowing.hasDivided) {
      log.warn(`narrowing down a failed batch of ${queue}`, cause, cause)
    }

    // This releases the messages behind one that the handler has returned itself.
    this.#give(batch, [], RELEASE)
    batch.narrowing.halve(unsettled(batch.part))
    batch.narrowing.failuresInARow++
  }

  #fail(batch: Batch<T>, nack: Verdict): void {
    const { queue, log, slowdown } = this.#parts
    const failing = this.#failing(batch)
    if (batch.narrowing?.isLastChance && failing.length > 1) {
      const cause = `over ${FAILURES_MAX} calls in a row have failed`
      const effect = `${failing.length} messages fail together`
      log.warn(`stopped narrowing down a batch of ${queue}`, `${cause}, so ${effect}`)
    }

    this.#give(batch, failing, nack)
    slowdown.countFailure(messagesOf(failing))
    if (batch.narrowing) batch.narrowing.failuresInARow++
  }

  #countSuccess(batch: Batch<T>): void {
    this.#parts.slowdown.countSuccess()
    if (batch.narrowing) batch.narrowing.failuresInARow = 0
  }

  /** Settles the chosen messages. In order, it releases those that would overtake another. */
  #give(batch: Batch<T>, chosen: Delivery<T>[], verdict: Verdict): void {
    const { leases } = this.#parts
    const subset = chosen === batch.deliveries ? undefined : new Set(chosen)
    const isOrdered = this.#isOrdered()
    const returnedKeys = new Set<string | undefined>()
    const decided: Lease[] = []
    const released: Lease[] = []
    const time = now()

    for (const delivery of batch.deliveries) {
      const { message, lease } = delivery
      const isLost = !delivery.verb && !leases.isValid(lease, time)
      const isBehindReturned = returnedKeys.has(message.key)
      const isChosen = subset?.has(delivery) ?? true
      if (!delivery.verb && !isLost && (isBehindReturned || isChosen)) {
        delivery.verb = isBehindReturned ? 'release' : verdict.verb
        if (delivery.verb === 'release') released.push(lease)
        else decided.push(lease)
      }

      const comesBack = isLost || delivery.verb === 'nack' || delivery.verb === 'release'
      if (isOrdered && comesBack) returnedKeys.add(message.key)
    }

    this.count(verdict.verb, decided.length)
    leases.settle(released, RELEASE)
    leases.settle(decided, verdict)
  }
}
