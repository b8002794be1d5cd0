// A worker's life: it runs its receiver and its pool, and ends them gracefully.

import { setMaxListeners } from 'node:events'
import { Caller, type BatchHandler } from './handler.js'
import { isAwaitedBy, watchChildren } from './handling.js'
import type { Counts } from './judge.js'
import { Leases } from './leases.js'
import { check, type WorkSettings } from './options.js'
import { Pool } from './pool.js'
import { Receiver } from './receiver.js'
import { Routes } from './routes.js'
import type { Session, Supervised } from './session.js'
import { Slowdown } from './slowdown.js'
import { checkOptions, isOptions } from './spelling.js'
import { now, sleep } from './time.js'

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

/** Calls a handler for messages. `Queue.work` or `workBatch` creates it, and it runs once. */
export class Worker<T = unknown> {
  readonly #session: Session
  readonly #queue: string
  readonly #caller: Caller<T>
  readonly #options: WorkSettings
  readonly #routes: Routes
  readonly #leases: Leases
  readonly #pool: Pool<T>
  readonly #receiver: Receiver<T>
  readonly #stopping = new AbortController()
  readonly #ended = new AbortController()
  #state: State = 'created'
  #finished?: Promise<unknown>
  /** When a stop no longer waits for the broker. */
  #giveUp = Infinity
  #error?: Error

  /** @internal */
  constructor(
    session: Session, queue: string, path: string, handler: BatchHandler<T>, options: WorkSettings,
  ) {
    this.#session = session
    this.#queue = queue
    this.#options = options
    this.#caller = new Caller(session, queue, handler, options)

    const ended = this.#ended.signal
    setMaxListeners(0, ended)
    // A frozen node must leave time to try the others before a lease ends.
    const timeout = Math.min(session.transport.settings.requestTimeout, options.leaseSeconds / 6)
    this.#routes = new Routes(session.transport, path, { timeout, signal: ended })
    this.#leases = new Leases(this.#routes, options.leaseSeconds, ended, this.#fail)

    const stopping = this.#stopping.signal
    const leases = this.#leases
    const log = this.#log
    const slowdown = new Slowdown(queue, log, options.slowDown)
    const parts = { queue, options, leases, slowdown, log, stopping, ended, fail: this.#fail }
    this.#pool = new Pool(parts, this.#caller)
    this.#receiver = new Receiver(parts, this.#routes, this.#pool)
  }

  /** Whether `run` has been called and has not ended. */
  get running(): boolean {
    return ['receiving', 'stopping', 'draining'].includes(this.#state)
  }

  /** Whether it is running, and has reached the broker since its latest failed attempt. */
  get connected(): boolean {
    return this.running && this.#routes.isConnected === true
  }

  /** Whether `pause` has been called, and `resume` not since. */
  get paused(): boolean {
    return this.#pool.isPaused
  }

  /** The verdicts so far, with those that handlers gave themselves. It stays after the end. */
  get counts(): Counts {
    return { ...this.#pool.counts }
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
    if (signal?.aborted) stop()
    signal?.addEventListener('abort', stop)

    const supervised: Supervised = {
      stop,
      hurry: (graceSeconds) => this.stop({ graceSeconds }),
      abandon: () => {
        this.#giveUp = 0
        stop()
      },
      claim: (receipts, verb, request) => this.#pool.claim(receipts, verb, request),
    }
    const ended = this.#session.supervise(supervised, () => this.#work(untilEmpty))
    this.#finished = ended.catch(() => {}).then(() => signal?.removeEventListener('abort', stop))
    return ended
  }

  /** Starts no receive and no handler, and releases unstarted messages. Running handlers go on. */
  pause(): void {
    this.#pool.isPaused = true
    this.#pool.wake()
  }

  /** Ends a pause. */
  resume(): void {
    this.#pool.isPaused = false
    this.#pool.wake()
  }

  /** Stops receiving, and cancels the handlers that outlast the grace. `close` also waits. */
  stop(options: { graceSeconds?: number } = {}): void {
    if (isOptions(options)) checkOptions('stop', options, ['graceSeconds'], this.#log)
    const { graceSeconds = this.#options.graceSeconds } = options
    check(graceSeconds >= 0, 'graceSeconds cannot be negative')

    this.#pool.graceEnds = Math.min(this.#pool.graceEnds, now() + Number(graceSeconds))
    if (this.#state === 'created') this.#state = 'cancelled'
    if (this.#state === 'receiving') this.#state = 'stopping'
    this.#stopping.abort()
    this.#pool.wake()
  }

  /** Stops, and resolves when the worker has ended. An error that ends it goes to `run`. */
  async close(options: { graceSeconds?: number } = {}): Promise<void> {
    if (isAwaitedBy(this.#caller)) {
      throw new Error('a handler cannot wait for its own worker; call `stop`')
    }
    this.stop(options)
    await this.#finished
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
    const leases = this.#leases
    const stopWatchingChildren = watchChildren()
    this.#state = this.#state === 'created' ? 'receiving' : 'stopping'

    leases.keepExtending().catch(this.#fail)
    const onEmpty = untilEmpty ? () => this.stop() : undefined
    void this.#receiver.run(onEmpty).catch(this.#fail).then(() => {
      if (this.#state === 'stopping') this.#state = 'draining'
      leases.expectReceive(false)
      leases.changed.ring()
    })

    // There is nothing to decide before a stop, and each message would wake the loop.
    await sleep(Infinity, this.#stopping.signal)
    await this.#drain()

    this.#state = 'ended'
    this.#ended.abort()
    leases.abandon()
    this.#pool.wake()
    stopWatchingChildren()
    this.#log.flush()
    if (this.#error) throw this.#error
  }

  /** Waits for the last receive, the handlers and their verdicts, and logs what it gives up. */
  async #drain(): Promise<void> {
    const { held, changed } = this.#leases
    const { timeout } = this.#session.transport.settings
    const hasReceived = () => this.#state === 'draining'

    while (!(hasReceived() && this.#pool.isIdle) && now() < this.#giveUp) {
      if (this.#stopping.signal.aborted && !this.#pool.isDeciding) {
        // With the broker away, a stop waits no longer than a lease lasts.
        this.#giveUp = Math.min(this.#giveUp, now() + Math.min(this.#options.leaseSeconds, timeout))
      }
      await changed.wait(this.#giveUp)
    }

    if (held.size) this.#log.warn(`the worker of ${this.#queue} stopped`, `${held.size} unsettled`)
    if (!hasReceived()) this.#receiver.warnOfLeases('no node responded in time')
  }
}
