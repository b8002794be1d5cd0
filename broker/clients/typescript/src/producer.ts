// Buffers and batches events, retries them, and keeps the order of each key.

import { AsyncResource } from 'node:async_hooks'
import { randomUUID } from 'node:crypto'
import { assertOurs, BufferFullError, EarlierEventFailedError, fromProblem } from './errors.js'
import { ClosedError, MillraceError, outcomeUnknown, type Problem } from './errors.js'
import type { Accepted } from './events.js'
import { cancelWarningAtExit, warnAtExit } from './exit.js'
import type { Response } from './http.js'
import { askedPause, backoff, Bell, nextTurn, now } from './time.js'
import type { Transport } from './transport.js'

const BATCH_EVENTS = 1000
const BATCH_BYTES = 512 << 10
// What an event's promises and bookkeeping take, roughly.
const EVENT_OVERHEAD = 2048
// A call cannot block, so this bounds the memory of an application that never waits.
const OVERDRAFT_BYTES = 256 << 20
const REPORTED_ERRORS_MAX = 10

/** What became of the events, as `flush` and `close` report it. */
export interface Report {
  /** The events that have failed since the previous report. */
  failed: number
  /** The errors of the first ten of them. */
  errors: MillraceError[]
  /** The events that had no result when the time ran out. */
  pending: number
}

type Result = Accepted | MillraceError
type Outcomes = Map<Pending, Result>

interface Pending {
  readonly path: string
  readonly body: string
  readonly bytes: number
  readonly key?: string
  readonly finish: (result: Result) => void
  /** When its timeout began. */
  since: number
  entered?: number
  firstRefused?: number
  refusals: number
  notBefore: number
}

const isError = (it: Result) => it instanceof MillraceError
const cost = (event: Pending) => event.bytes + EVENT_OVERHEAD

/** @internal The buffer of a client. */
export class Producer {
  /** The events without a result. */
  pending = 0
  #failures: Omit<Report, 'pending'> = { failed: 0, errors: [] }
  readonly #destinations = new Map<string, Destination>()
  readonly #admitted = new Bell()
  // A batch must not run in the trace or asynchronous context of its first event.
  readonly #scope = new AsyncResource('millrace.producer')
  /** The events that wait for room, by destination and in the order of the calls. */
  readonly #outside = new Map<string, Pending[]>()
  #outsideBytes = 0
  #bytes = 0

  constructor(readonly transport: Transport) {}

  add(path: string, body: string, key?: string): Promise<Accepted> {
    return new Promise((resolve, reject) => {
      const finish = (result: Result) => {
        this.pending--
        if (!isError(result)) return resolve(result)
        if (++this.#failures.failed <= REPORTED_ERRORS_MAX) this.#failures.errors.push(result)
        reject(result)
      }
      this.pending++
      const bytes = Buffer.byteLength(body)
      const event = { path, body, bytes, key, finish, since: 0, refusals: 0, notBefore: 0 }
      const line = this.#outside.get(path) ?? []
      if (this.#outsideBytes > OVERDRAFT_BYTES && (line.length || !this.#hasRoom(event))) {
        const detail = 'too many events are waiting; await results or `client.ready()`'
        return finish(new BufferFullError(detail))
      }
      line.push(event)
      this.#outsideBytes += cost(event)
      this.#admit(path, line)
    })
  }

  async ready(): Promise<void> {
    while (this.#outside.size) await this.#admitted.wait()
  }

  takeFailures(): Omit<Report, 'pending'> {
    const failures = this.#failures
    this.#failures = { failed: 0, errors: [] }
    return failures
  }

  /** Fails the events that are in no request. The others fail when the transport closes. */
  abandon(): void {
    const error = new ClosedError('the client was closed before the event was accepted')
    for (const event of [...this.#outside.values()].flat()) event.finish(error)
    this.#outside.clear()
    this.#outsideBytes = 0
    this.#admitted.ring()
    for (const destination of this.#destinations.values()) {
      this.conclude(destination, new Map(destination.waiting.splice(0).map((it) => [it, error])))
      destination.arrived.ring()
    }
  }

  /** Reports the outcomes, and fails the events that wait behind a failed one. */
  conclude(destination: Destination, outcomes: Outcomes): void {
    const failed = new Map<string | undefined, MillraceError>()
    for (const [event, result] of outcomes) {
      this.#count(destination, -cost(event))
      event.finish(result)
      if (isError(result)) failed.set(event.key, result)
    }
    const [first] = failed.values()
    const { log } = this.transport.settings
    if (first) log.warn(`events for ${destination.path} failed`, first, first.code)
    failed.delete(undefined)
    const survives = (event: Pending, isInside: boolean) => {
      const cause = failed.get(event.key)
      if (!cause) return true
      if (isInside) this.#count(destination, -cost(event))
      else this.#outsideBytes -= cost(event)
      const detail = `an earlier event with this key failed with ${cause.message}`
      event.finish(new EarlierEventFailedError(detail, { cause }))
      return false
    }
    if (failed.size) {
      destination.waiting = destination.waiting.filter((it) => survives(it, true))
      const line = this.#outside.get(destination.path)?.filter((it) => survives(it, false))
      if (line) this.#outside.set(destination.path, line)
    }
    for (const [path, line] of this.#outside) this.#admit(path, line)
  }

  #count(destination: Destination, bytes: number): void {
    this.#bytes += bytes
    destination.bytes += bytes
  }

  #hasRoom(event: Pending): boolean {
    const { bufferBytes } = this.transport.settings
    // A destination that holds little may exceed the limit, so that a stuck one blocks no other.
    const holdsLittle = (this.#destinations.get(event.path)?.bytes ?? 0) * 32 < bufferBytes
    return !this.#bytes || this.#bytes + cost(event) <= bufferBytes * (holdsLittle ? 2 : 1)
  }

  /** Moves the events that fit from a destination's line into the buffer. */
  #admit(path: string, line: Pending[]): void {
    let count = 0
    for (const event of line) {
      if (!this.#hasRoom(event)) break
      count++
      const destination = this.#destinations.get(path) ?? this.#open(path)
      this.#count(destination, cost(event))
      this.#outsideBytes -= cost(event)
      event.since = event.entered = now()
      destination.waiting.push(event)
      destination.arrived.ring()
    }
    if (count) line.splice(0, count)
    if (line.length) this.#outside.set(path, line)
    else this.#outside.delete(path)
    if (!this.#outside.size) this.#admitted.ring()
  }

  #open(path: string): Destination {
    const destination = new Destination(this, path)
    this.#destinations.set(path, destination)
    warnAtExit(this.#warnOfExit)

    const onIdle = () => {
      this.#destinations.delete(path)
      if (!this.#destinations.size) cancelWarningAtExit(this.#warnOfExit)
    }
    void this.#scope.runInAsyncScope(() => destination.run(onIdle))
    return destination
  }

  readonly #warnOfExit = (): void => {
    if (!this.pending) return
    const detail = `${this.pending} buffered events may be lost; await \`client.close()\` first`
    this.transport.settings.log.warn('exiting', detail)
  }
}

/** A topic or queue, for as long as it has events. One request is in flight at a time. */
class Destination {
  waiting: Pending[] = []
  /** Its part of the buffer. */
  bytes = 0
  readonly arrived = new Bell()
  readonly #transport: Transport
  #lastAccepted = 0
  /** The batches since the last progress. */
  #stalls = 0
  #wasRefused = false

  constructor(
    private readonly producer: Producer,
    readonly path: string,
  ) {
    this.#transport = producer.transport
  }

  async run(onIdle: () => void): Promise<void> {
    for (;;) {
      // Lets the calls of this turn of the event loop share the request.
      await nextTurn()
      if (!this.waiting.length) return onIdle()
      const { batch, due } = this.#take()
      if (!batch.length) {
        await this.arrived.wait(due)
        continue
      }
      const outcomes = await this.#deliver(batch).catch((cause: unknown) => {
        const error = new MillraceError(`the response is not understood: ${String(cause)}`)
        return this.#fail(batch, outcomeUnknown(error))
      })
      this.producer.conclude(this, outcomes)
    }
  }

  /** Waiting behind events that the broker accepts uses up no time. */
  #start(event: Pending): number {
    return event.refusals ? event.since : Math.max(event.since, this.#lastAccepted)
  }

  #deadline(event: Pending): number {
    return this.#start(event) + this.#transport.settings.timeout
  }

  /** The next batch, and when the first resting event is due. */
  #take(): { batch: Pending[]; due: number } {
    // An ordered batch stops at its first refusal, so a full queue would take a request per key.
    const onePerKey = this.#wasRefused || !this.#transport.supports('ordered')
    const batch: Pending[] = []
    const passed: Pending[] = []
    const blocked = new Set<string | undefined>()
    const time = now()
    let [bytes, due] = [1, Infinity]
    for (const event of this.waiting) {
      if (event.notBefore > time) due = Math.min(due, event.notBefore)
      const mustWait = event.notBefore > time || blocked.has(event.key)
      if (event.key !== undefined && (mustWait || onePerKey)) blocked.add(event.key)
      if (!mustWait) bytes += event.bytes + 1
      if (batch.length === BATCH_EVENTS || (bytes > BATCH_BYTES && batch.length)) break
      if (mustWait) passed.push(event)
      else batch.push(event)
    }
    this.waiting = passed.concat(this.waiting.slice(batch.length + passed.length))
    return { batch, due }
  }

  /** Sends a batch. Returns the final outcomes, and puts the other events back. */
  async #deliver(batch: Pending[]): Promise<Outcomes> {
    const body = Buffer.from(`[${batch.map((it) => it.body).join()}]`)
    const headers = {
      'content-type': 'application/cloudevents-batch+json',
      'idempotency-key': randomUUID(),
    }
    const expects = 'messages'
    const keys = batch.flatMap((it) => it.key ?? [])
    let query = new Set(keys).size < keys.length ? '?ordered=true' : ''
    const retries = this.#transport.retries(Math.max(...batch.map((it) => this.#deadline(it))))
    for (;;) {
      try {
        const request = { method: 'POST', path: this.path + query, body, headers, expects }
        const response = await this.#transport.attempt({ ...request, timeouts: retries.timeouts })
        const results = readResults(response, retries.inDoubt)
        const refusal = results.filter(isError).find((it) => it.transient)
        // The transport has logged a response that is an error as a whole.
        if (refusal && !response.error && refusal.code !== 'not_attempted') {
          this.#transport.warnOfFailure(response.url, this.path, refusal)
        }
        return this.#judge(batch, results, retries.inDoubt)
      } catch (error) {
        assertOurs(error)
        if (query && this.#transport.dropIfUnsupported('ordered', error)) {
          // Only the same bytes and key can reveal what an earlier attempt did.
          query = ''
          if (retries.inDoubt) continue
          this.waiting = batch.concat(this.waiting)
          return new Map()
        }
        try {
          await retries.after(error)
        } catch (final) {
          const outcomes = this.#fail(batch, final as MillraceError)
          // Others may have waited for an absent broker for their whole time.
          const expired = this.waiting.filter((it) => this.#deadline(it) <= now())
          if (error.transient) for (const event of expired) outcomes.set(event, error)
          this.waiting = this.waiting.filter((it) => !outcomes.has(it))
          return outcomes
        }
      }
    }
  }

  #fail(batch: Pending[], error: MillraceError): Outcomes {
    return new Map(batch.map((it) => [it, error]))
  }

  #judge(batch: Pending[], results: Result[], inDoubt: boolean): Outcomes {
    if (results.length !== batch.length) throw new Error('it has a wrong number of results')
    const time = now()
    const lastAccepted = new Map<string | undefined, number>()
    batch.forEach((event, at) => isError(results[at]) || lastAccepted.set(event.key, at))
    if (lastAccepted.size) this.#lastAccepted = time
    this.#stalls++
    // Other events may go to other queues or partitions: only a refused one shows new room.
    const progress = batch.filter((it, at) => !isError(results[at]) && it.refusals)
    if (progress.length) {
      this.#stalls = 0
      const entered = Math.min(...progress.map((it) => it.entered!))
      // An event that entered after the first refusal does not count, so that every wait ends.
      for (const it of batch.concat(this.waiting)) {
        if (it.refusals && entered <= it.firstRefused!) it.since = time
      }
    }
    // One pause for all, so that they share their next request.
    const pause = backoff(1 + Math.min(this.#stalls, Math.max(...batch.map((it) => it.refusals))))
    const outcomes: Outcomes = new Map()
    this.#wasRefused = false
    for (const [at, event] of batch.entries()) {
      const result = results[at]
      // Without `ordered`, a later event may have been accepted. This one cannot follow it.
      const isOvertaken = event.key !== undefined && (lastAccepted.get(event.key) ?? 0) > at
      if (!isError(result) || isOvertaken) {
        outcomes.set(event, result)
        continue
      }
      if (result.code === 'not_attempted' || (result.code === 'plans_too_large' && at > 0)) continue
      const notBefore = time + Math.max(pause, askedPause(result))
      if (result.transient && notBefore < this.#deadline(event)) {
        Object.assign(event, { since: this.#start(event), notBefore, refusals: event.refusals + 1 })
        event.firstRefused ??= time
        this.#wasRefused = true
      } else {
        outcomes.set(event, inDoubt && !lastAccepted.size ? outcomeUnknown(result) : result)
      }
    }
    this.waiting = batch.filter((it) => !outcomes.has(it)).concat(this.waiting)
    return outcomes
  }
}

/** The result of each event. Throws if the request as a whole has failed. */
function readResults(response: Response, inDoubt: boolean): Result[] {
  type Item = Omit<Accepted, 'duplicate'> & { duplicate?: boolean; error?: Problem }
  const items = response.member<Item[]>('messages') ?? response.list<Item>('messages')
  return items.map(({ id, sequence, deliveries, duplicate = false, error: problem }) => {
    if (!problem) return { id, sequence, deliveries, duplicate }
    const error = fromProblem(problem, response.origin)
    // The broker forgets a key under which it accepted nothing. An earlier attempt may still
    // arrive, and under a new key the events would then be stored twice.
    const keepsKey = error.inDoubt || (inDoubt && response.error && error.transient)
    if (keepsKey && error.code !== 'not_attempted') throw error
    return error
  })
}
