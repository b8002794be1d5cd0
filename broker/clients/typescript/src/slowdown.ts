// Decides how fast a worker receives while every call of its handler fails.

import type { Message } from './events.js'
import type { Log } from './log.js'
import { backoff, now } from './time.js'

// After so many failed messages in a row, the fault is more likely the handler's than theirs.
const SLOWING_FAILURES = 10
// How long an outage may last before the worker looks for good messages behind the failing ones.
const PATIENCE_SECONDS = 30
// Failures that recur within this time come from the same backlog, and get no patience again.
const RECURRENCE_SECONDS = 300
// A retry that fails again may be a bad message, which must not hold up the good ones behind it.
const RETRY_PAUSE_LEVEL = 3
// Once first attempts pass at full speed, second ones get this pause to keep dead letters rare.
const PASSING_PAUSE_SECONDS = 2

/** @internal */
export class Slowdown {
  #failuresInARow = 0
  /** Whether any of those failures was a first attempt. */
  #hasFailedFirst = false
  /** The lowest receive count in the latest failed call. */
  #failedAttempt = 1
  #pauses = 0
  #passesFrom = Infinity
  #endedAt = -Infinity

  constructor(
    private readonly queue: string,
    private readonly log: Log,
    private readonly isEnabled: boolean,
  ) {}

  get isOn(): boolean {
    return this.isEnabled && this.#failuresInARow >= SLOWING_FAILURES
  }

  /** Whether messages that were never received should pass the failing ones at full speed. */
  get wantsUntried(): boolean {
    return this.isOn && now() >= this.#passesFrom
  }

  /** The seconds before the next receive of one message. */
  nextPause(isPassing: boolean): number {
    this.#pauses++
    const isLateRetry = this.#failedAttempt > (isPassing ? 2 : 1)
    if (isLateRetry) return backoff(Math.min(this.#pauses, RETRY_PAUSE_LEVEL))
    return isPassing ? PASSING_PAUSE_SECONDS : backoff(this.#pauses)
  }

  countFailure(messages: Message[]): void {
    const wasOn = this.isOn
    this.#failuresInARow += messages.length
    this.#failedAttempt = Math.min(...messages.map((message) => message.receiveCount))
    this.#hasFailedFirst ||= this.#failedAttempt === 1
    if (wasOn || !this.isOn) return

    const isNew = this.#hasFailedFirst && now() > this.#endedAt + RECURRENCE_SECONDS
    this.#passesFrom = isNew ? now() + PATIENCE_SECONDS : now()

    const cause = `the calls of ${this.#failuresInARow} messages in a row have failed`
    const remedy = '`slowDown: false` turns this off'
    this.log.warn(`the worker of ${this.queue} is slowing down`, `${cause}; ${remedy}`)
  }

  countSuccess(): void {
    if (this.isOn) this.#endedAt = now()
    this.#failuresInARow = 0
    this.#hasFailedFirst = false
    this.#pauses = 0
  }
}
