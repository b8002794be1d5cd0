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
}

const ACK: Verdict = { verb: 'ack' }
const codesOf = (failed: Failure[]) => new Map(failed.map((it) => [it.receipt, it.code]))

export class Leases {
  readonly held = new Set<Lease>()
  /** Rings when a lease begins, begins to be settled, or ends. */
  readonly changed = new Bell()
  /** The acks that no request carries yet. */
  readonly acks: Lease[] = []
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

  hold(receipt: string, renewed: number): Lease {
    const lease = { receipt, renewed, changed: new Bell(), isSettling: false }
    this.held.add(lease)
    this.#rescheduled.ring()
    this.changed.ring()
    return lease
  }

  /** Asks the clock, since no timer fires while a handler blocks the event loop. */
  isValid(lease: Lease): boolean {
    if (now() >= lease.renewed + this.seconds) this.#end(lease, 'it could not be extended in time')
    return this.held.has(lease)
  }

  settle(lease: Lease, verdict: Verdict): void {
    lease.isSettling = true
    if (verdict.verb === 'ack') this.acks.push(lease)
    else {
      const key = JSON.stringify(verdict)
      const batch = this.#verdicts.get(key) ?? { verdict, leases: [] }
      batch.leases.push(lease)
      this.#verdicts.set(key, batch)
    }
    void this.#sendAcks()
    void this.#sendVerdicts()
    this.changed.ring()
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
      const due = Math.min(...Array.from(this.held, (it) => it.renewed)) + this.seconds / 3
      if (now() < due) {
        failures = 0
        await this.#rescheduled.wait(due)
        continue
      }
      if (failures) await sleep(Math.min(backoff(failures), this.seconds / 12), this.ended)
      failures++
      try {
        if (this.held.size) await this.#extend()
      } catch (error) {
        assertOurs(error)
        if (!error.transient) this.fail(error)
      }
    }
  }

  async #extend(): Promise<void> {
    const leases = [...this.held].sort((a, b) => a.renewed - b.renewed).slice(0, RECEIPTS_MAX)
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
  }

  async #sendAcks(): Promise<void> {
    while (this.acks.length && !this.#isReceiveNear && !this.#isAcking) {
      this.#isAcking = true
      await this.#send(this.acks.splice(0), ACK)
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
