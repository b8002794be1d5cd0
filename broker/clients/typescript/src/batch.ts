// The messages that share a slot of a worker. A worker for single messages has batches of one.

import type { Message } from './events.js'
import type { Lease } from './leases.js'
import type { Narrowing } from './narrowing.js'
import type { Verdict } from './routes.js'
import { Bell } from './time.js'

export interface Delivery<T> {
  readonly message: Message<T>
  readonly lease: Lease
  /** How the worker or the application has settled the message. */
  verb?: Verdict['verb']
}

export class Batch<T> {
  readonly deliveries: Delivery<T>[] = []
  /** The messages of the current call: all of them, until the batch is narrowed down. */
  part = this.deliveries
  narrowing?: Narrowing<Delivery<T>>
  /** Wakes the task that serves the batch. */
  readonly changed = new Bell()
}
