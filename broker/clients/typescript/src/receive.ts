// A plain receive, which loses no message when it is cancelled.

import { randomUUID } from 'node:crypto'
import { MillraceError } from './errors.js'
import { Message, type Received } from './events.js'
import type { Routes } from './routes.js'
import type { Session } from './session.js'
import { checkOptions } from './spelling.js'
import { now } from './time.js'

export interface ReceiveOptions {
  /** By default 1. */
  max?: number
  /** How long to wait for the first message, rounded up to whole seconds. By default 0. */
  waitSeconds?: number
  /** By default the queue's `visibility_seconds`. */
  leaseSeconds?: number
  /** Rejects the call at once. Messages that were on their way are released. */
  signal?: AbortSignal
}

/** @internal */
export async function receive<T>(
  session: Session, routes: Routes, options: ReceiveOptions,
): Promise<Message<T>[]> {
  const { transport } = session
  const { timeout, decoder, log } = transport.settings
  checkOptions('receive', options, ['max', 'waitSeconds', 'leaseSeconds', 'signal'], log)
  const { max = 1, waitSeconds = 0, leaseSeconds, signal } = options
  signal?.throwIfAborted()
  const longest = waitSeconds > 0 ? Math.ceil(waitSeconds) : waitSeconds
  const attempt = longest ? randomUUID() : undefined
  let mayHoldLeases = false
  const post = async (wait: number) => {
    const fields = { max, wait_seconds: wait, visibility_seconds: leaseSeconds, attempt }
    try {
      const hangUp = wait ? signal : undefined
      const response = await routes.post('receive', fields, { wait, hangUp })
      const messages = Message.read<T>(response.list<Received>('messages'), response.text, decoder)
      // An interrupted poll can come back empty although the leader has leased.
      mayHoldLeases = !messages.length
      return messages
    } catch (error) {
      if (error instanceof MillraceError) mayHoldLeases ||= error.inDoubt || error.status === 503
      throw error
    }
  }
  const polled = transport
    .retries(now() + timeout + longest, { signal, harmless: true })
    .run(() => post(longest))
  if (!signal) return polled

  const release = async () => {
    let messages = await polled.catch(() => [])
    const deadline = now() + timeout
    if (attempt && mayHoldLeases) {
      messages = await transport.retries(deadline, { harmless: true }).run(() => post(0))
    }
    const receipts = messages.map((it) => it.receipt)
    await routes.settle(receipts, { verb: 'release' }, transport.retries(deadline))
  }
  return new Promise((resolve, reject) => {
    const cancel = () => {
      reject(signal.reason as Error)
      session.track(release).catch((error: unknown) => {
        log.warn(`a cancelled receive of ${routes.path} may have left messages leased`, error)
      })
    }
    // The listener goes in the same step, so that returned messages are never released.
    const finish = <V>(settle: (value: V) => void) => (value: V) => {
      signal.removeEventListener('abort', cancel)
      settle(value)
    }
    signal.addEventListener('abort', cancel)
    polled.then(finish(resolve), finish(reject))
  })
}
