// The leases that a worker holds: it extends them until they are settled or lost.

import { assertOurs, OutcomeUnknownError } from './errors.js'
import { isLost, RECEIPTS_MAX, type Failure, type Routes, type Verdict } from './routes.js'
import { backoff, Bell, now, sleep } from './time.js'

export interface Lease {
  readonly receipt: string
  /** Wakes the task that serves the message. */
  readonly changed: Bell
  /** When the request that last set the lease was sent. The broker's lease began no earlier. */
  renewed: number
  isSettling: boolean
  /** Whether its ack waits for a request. */
  isAckQueued: boolean
  /** Whether the application settles it, so that it is no longer extended. */
  isHandedOver: boolean
}

const ACK: Verdict = { verb: 'ack' }
const codesOf = (failed: Failure[]) => new Map(failed.map((it) => [it.receipt, it.code]))

export class Leases {
  readonly held = new Set<Lease>()
  /** Rings when a lease begins, begins to be settled, or ends. */
  readonly changed = new Bell()
  /** The acks that no request carries yet. */
  readonly #acks: Lease[] = []
  /** The releases, nacks and rejects that wait for a request, oldest first, by their JSON. */
  readonly #verdicts = new Map<string, { verdict: Verdict; leases: Lease[] }>()
  /** Wakes the extensions, which only a new lease can make due sooner. */
  readonly #rescheduled = new Bell()
  #isReceiveNear = false
  #isAcking = false
  #isSendingVerdicts = false

  constructor(
    private readonly routes: Routes,
    private readonly seconds: number,
    private readonly ended: AbortSignal,
    private readonly fail: (error: unknown) => void,
  ) {}

  get hasAcks(): boolean {
    return this.#acks.length > 0
  }

  hold(receipt: string, renewed: number, changed: Bell): Lease {
    const lease: Lease =
      { receipt, renewed, changed, isSettling: false, isAckQueued: false, isHandedOver: false }
    this.held.add(lease)
    this.#rescheduled.ring()
    this.changed.ring()
    return lease
  }

  /** Asks the clock, since no timer fires while a handler blocks the event loop. */
  isValid(lease: Lease, time: number): boolean {
    if (time >= lease.renewed + this.seconds) this.#end(lease, 'it could not be extended in time')
    return this.held.has(lease)
  }

  settle(leases: Lease[], verdict: Verdict): void {
    if (!leases.length) return
    for (const lease of leases) {
      lease.isSettling = true
      lease.isAckQueued = verdict.verb === 'ack'
    }

    if (verdict.verb === 'ack') {
      this.#acks.push(...leases)
      void this.#sendAcks()
    } else {
      const key = JSON.stringify(verdict)
      const batch = this.#verdicts.get(key) ?? { verdict, leases: [] }
      batch.leases.push(...leases)
      this.#verdicts.set(key, batch)
      void this.#sendVerdicts()
    }
    this.changed.ring()
  }

  /** Holds the leases only until the application's own request for them has ended. */
  handOver(leases: Lease[], request: Promise<unknown>): void {
    for (const lease of leases) {
      lease.isSettling = true
      lease.isHandedOver = true
    }

    const end = () => leases.forEach((lease) => this.#end(lease))
    request.then(end, end)
  }

  /** The acks for a receive to carry. Those beyond its limit get a request of their own. */
  takeAcks(): Lease[] {
    const acks = this.#dequeueAcks(RECEIPTS_MAX)
    this.flushAcks()
    return acks
  }

  /** Sends the waiting acks now, although a receive is expected. */
  flushAcks(): void {
    if (this.hasAcks) void this.#send(this.#dequeueAcks(), ACK)
  }

  /** Gives up all leases, which then expire at the broker. */
  abandon(): void {
    for (const lease of this.held) this.#end(lease)
    this.#rescheduled.ring()
    this.changed.ring()
  }

  /** Whether acks should wait for the next receive, instead of getting a request of their own. */
  expectReceive(isNear: boolean): void {
    this.#isReceiveNear = isNear
    void this.#sendAcks()
  }

  /** Concludes the acks that a receive carried. `failed` is missing if the receive failed. */
  confirm(acks: Lease[], failed?: Failure[]): void {
    const codes = codesOf(failed ?? [])
    const again = []
    for (const lease of acks) {
      const code = codes.get(lease.receipt)
      if (!failed || (code && !isLost(code))) again.push(lease)
      else this.#end(lease, code && 'it ended before the ack')
    }
    if (again.length) void this.#send(again, ACK, true)
  }

  /** Extends all leases in one request, whenever a third of one has passed. */
  async keepExtending(): Promise<void> {
    let failures = 0
    while (!this.ended.aborted) {
      const due = this.#oldestRenewal() + this.seconds / 3
      if (now() < due) {
        failures = 0
        await this.#rescheduled.wait(due)
        continue
      }
      if (failures) await sleep(Math.min(backoff(failures), this.seconds / 12), this.ended)
      failures++
      try {
        // More leases than one request takes are extended without a pause.
        if (await this.#extend()) failures = 0
      } catch (error) {
        assertOurs(error)
        if (!error.transient) this.fail(error)
      }
    }
  }

  #oldestRenewal(): number {
    let oldest = Infinity
    for (const lease of this.held) {
      if (!lease.isHandedOver) oldest = Math.min(oldest, lease.renewed)
    }
    return oldest
  }

  /** Extends the oldest leases. Returns whether the broker had a final answer for each. */
  async #extend(): Promise<boolean> {
    const extensible = [...this.held].filter((lease) => !lease.isHandedOver)
    const leases = extensible.sort((a, b) => a.renewed - b.renewed).slice(0, RECEIPTS_MAX)
    if (!leases.length) return true

    const fields = { receipts: leases.map((it) => it.receipt), visibility_seconds: this.seconds }
    const sent = now()
    const response = await this.routes.post('extend', fields, { urgent: true })
    const codes = codesOf(response.list('failed'))
    for (const lease of leases) {
      const code = codes.get(lease.receipt)
      // If it is being settled, that request reports the loss or has caused it.
      if (!code || (isLost(code) && lease.isSettling)) lease.renewed = sent
      else if (isLost(code)) this.#end(lease, code)
    }
    return [...codes.values()].every(isLost)
  }

  #dequeueAcks(max = Infinity): Lease[] {
    const acks = this.#acks.splice(0, max)
    for (const lease of acks) lease.isAckQueued = false
    return acks
  }

  async #sendAcks(): Promise<void> {
    while (this.hasAcks && !this.#isReceiveNear && !this.#isAcking) {
      this.#isAcking = true
      await this.#send(this.#dequeueAcks(), ACK)
      this.#isAcking = false
    }
  }

  /** One request at a time, since more could starve the extensions under a rate limit. */
  async #sendVerdicts(): Promise<void> {
    if (this.#isSendingVerdicts) return
    this.#isSendingVerdicts = true
    while (this.#verdicts.size > 0) {
      // Releases go first: they share one request, and cost an attempt if a stop gives up.
      const all = [...this.#verdicts]
      const release = all.find(([, it]) => it.verdict.verb === 'release')
      const [key, { verdict, leases }] = release ?? all[0]
      this.#verdicts.delete(key)
      await this.#send(leases, verdict)
    }
    this.#isSendingVerdicts = false
  }

  /** Never rejects: a permanent error stops the worker. */
  async #send(leases: Lease[], verdict: Verdict, inDoubt = false): Promise<void> {
    const retries = this.routes.transport.retries(Infinity, { signal: this.ended })
    retries.inDoubt = inDoubt
    try {
      const lost = await this.routes.settle(leases.map((it) => it.receipt), verdict, retries)
      const isSurelyLost = lost.length && (verdict.verb === 'ack' || !retries.inDoubt)
      if (isSurelyLost) this.#warn(`it ended before the ${verdict.verb}`)
    } catch (error) {
      // The cause says more than that the outcome is unknown.
      this.fail((error instanceof OutcomeUnknownError && error.cause) || error)
    }
    for (const lease of leases) this.#end(lease)
  }

  #end(lease: Lease, loss?: string): void {
    if (!this.held.delete(lease)) return
    if (loss) this.#warn(loss)
    lease.changed.ring()
    this.changed.ring()
  }

  #warn(loss: string): void {
    this.routes.transport.settings.log.warn(`lost a lease of ${this.routes.path}`, loss)
  }
}
