import { now } from './time.js'

/** Where warnings go. `console` and the usual logging packages fit. */
export interface Logger {
  warn(message: string): void
}

export type Warn = (subject: string, detail: unknown) => void

const QUIET_SECONDS = 10
const SUBJECTS_MAX = 1000

/** Reports a subject only now and then, so that an outage does not flood the log. */
export function throttled(logger: Logger): Warn {
  const reports = new Map<string, { quietUntil: number; skipped: number }>()
  return (subject, detail) => {
    const last = reports.get(subject)
    if (last && now() < last.quietUntil) return void last.skipped++
    if (reports.size > SUBJECTS_MAX) reports.clear()
    reports.set(subject, { quietUntil: now() + QUIET_SECONDS, skipped: 0 })
    const more = last?.skipped ? ` (and ${last.skipped} more since the last report)` : ''
    try {
      logger.warn(`millrace: ${subject}: ${String(detail)}${more}`)
    } catch {
      // A broken logger must not leave events or messages without a result.
    }
  }
}
