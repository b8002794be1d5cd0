// Warnings, throttled so that an outage or a frequent error does not flood the log.

import { milliseconds, timers } from './time.js'

/** Where warnings go. `console` and the usual logging packages fit. */
export interface Logger {
  warn(message: string): void
}

const QUIET_SECONDS = 10
const CAUSES_MAX = 1000

interface Entry {
  summary: string
  repeats: number
  timer: NodeJS.Timeout
}

/** @internal */
export class Log {
  readonly #logger: Logger
  readonly #recent = new Map<string, Entry>()
  readonly #written = new Set<string>()

  constructor(logger: Logger) {
    this.#logger = logger
  }

  /** Repeats of a subject with the same cause are counted, and reported every 10 seconds. */
  warn(subject: string, detail: unknown, cause?: string): void {
    const summary = cause ? `${subject}: ${cause}` : subject
    const known = this.#recent.get(summary)
    if (known) return void known.repeats++
    if (this.#recent.size >= CAUSES_MAX) {
      const [oldest] = this.#recent.values()
      this.#forget(oldest)
    }
    const review = () => {
      if (!entry.repeats) return this.#forget(entry)
      this.#reportRepeats(entry)
      timer.refresh()
    }
    const timer = timers.setTimeout(review, milliseconds(QUIET_SECONDS)).unref()
    const entry = { summary, repeats: 0, timer }
    this.#recent.set(summary, entry)
    this.#write(`${subject}: ${String(detail)}`)
  }

  once(text: string): void {
    if (this.#written.has(text) || this.#written.size >= CAUSES_MAX) return
    this.#written.add(text)
    this.#write(text)
  }

  /** Reports the counts now, since the process may be about to exit. */
  flush(): void {
    for (const entry of this.#recent.values()) this.#reportRepeats(entry)
  }

  #forget(entry: Entry): void {
    this.#reportRepeats(entry)
    timers.clearTimeout(entry.timer)
    this.#recent.delete(entry.summary)
  }

  #reportRepeats(entry: Entry): void {
    if (entry.repeats) this.#write(`${entry.summary} (${entry.repeats} more since the last report)`)
    entry.repeats = 0
  }

  #write(text: string): void {
    try {
      this.#logger.warn(`millrace: ${text}`)
    } catch {
      // A broken logger must not leave events or messages without a result.
    }
  }
}
