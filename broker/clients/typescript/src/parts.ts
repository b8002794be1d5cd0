// What the receiver, the pool and the judge of a worker share.

import type { Leases } from './leases.js'
import type { Log } from './log.js'
import type { WorkSettings } from './options.js'
import type { Slowdown } from './slowdown.js'

/** @internal */
export interface WorkerParts {
  queue: string
  options: WorkSettings
  leases: Leases
  slowdown: Slowdown
  log: Log
  stopping: AbortSignal
  ended: AbortSignal
  fail: (error: unknown) => void
}
