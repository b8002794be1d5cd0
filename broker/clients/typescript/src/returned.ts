// Finds the unfinished work in what a handler returns.
//
// An arrow function often returns something by accident, such as the logger of `logger.info(x)` or
// the map of `cache.set(x, y)`. Such long-lived objects are not the work of one message.

import type { ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { isReadable, Stream, Transform, type Duplex, type Readable } from 'node:stream'
import { finished } from 'node:stream/promises'
import type { Worker as Thread } from 'node:worker_threads'
import { types } from 'node:util'
import type { Handling } from './handling.js'
import { nextTurn, sleep } from './time.js'

// How many collections and plain objects may enclose the work that a handler returns.
const DEPTH_MAX = 8
const TIMER_POLL_SECONDS = 0.01
// These only list values that exist already, so reading them runs nothing.
const LISTING_ITERATOR = /^(Array|Map|Set|String|RegExp String) Iterator$/

type Timer = (NodeJS.Timeout | NodeJS.Immediate) & { _destroyed: boolean }

/** A map or set that is returned again is the application's state. */
const knownCollections = new WeakSet<object>()

const hasMethod = (value: object, name: string | symbol) =>
  typeof (value as Record<string | symbol, unknown>)[name] === 'function'

const tagOf = (value: object) => (value as { [Symbol.toStringTag]?: string })[Symbol.toStringTag]

const isTimer = (value: object): value is Timer =>
  '_destroyed' in value && hasMethod(value, 'hasRef')

const isIterator = (value: object) =>
  (Symbol.iterator in value || Symbol.asyncIterator in value) && hasMethod(value, 'next')

const refuse = (what: string) => Promise.reject(new TypeError(`the handler returned ${what}`))

function isPlain(value: object): boolean {
  // Under Jest, there is more than one `Object.prototype`.
  const prototype: unknown = Object.getPrototypeOf(value)
  return !prototype || !Object.getPrototypeOf(prototype)
}

/** Without calling getters. */
function propertiesOf(value: object): unknown[] {
  const descriptors = Object.values(Object.getOwnPropertyDescriptors(value))
  return descriptors.map((descriptor): unknown => descriptor.value)
}

function promisesOf(collection: ReadonlyMap<unknown, unknown> | ReadonlySet<unknown>): unknown[] {
  if (knownCollections.has(collection)) return []
  knownCollections.add(collection)
  return [...collection.values()].filter(types.isPromise)
}

async function waitForProcess(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return

  // A full pipe that nothing reads would block the child.
  for (const output of [child.stdout, child.stderr]) {
    if (output?.readableFlowing === null) output.resume()
  }

  await once(child, 'exit')
  if (child.exitCode === 0) return
  throw new Error(`the returned child process ended with ${child.signalCode ?? child.exitCode}`)
}

async function waitForThread(thread: Thread): Promise<void> {
  // A thread that has ended has no number.
  if (thread.threadId < 0) return

  const [code] = (await once(thread, 'exit')) as [number]
  if (code) throw new Error(`the returned worker thread ended with ${code}`)
}

async function waitForTimer(timer: Timer, handling: Handling): Promise<void> {
  const isOlder = Symbol.toPrimitive in timer && Number(timer) < handling.firstAsyncId
  if (isOlder) return

  // A timer has no event for its end.
  while (!timer._destroyed && timer.hasRef() && handling.isOpen) await sleep(TIMER_POLL_SECONDS)
}

async function waitForReadable(stream: Readable): Promise<void> {
  // The request of an HTTP response has had its effect, whether or not the body is read.
  const isUnread = stream.readableFlowing === null
  if (!stream.readable || (isUnread && 'statusCode' in stream)) return

  if (isUnread) return refuse('a stream that nothing reads')
  await finished(stream)
}

/** Waits for a stream that is ending, or into which another is piped. Others stay open. */
async function waitForWritable(stream: Duplex): Promise<void> {
  // A pipe into the process's output may be anyone's, and last for ever.
  if ('fd' in stream && (stream.fd === 1 || stream.fd === 2)) return

  const isPipedInto = () => stream.listenerCount('unpipe') > 0
  if (stream.destroyed || !(stream.writableEnded || isPipedInto())) return

  // A pipe may leave its destination open.
  while (isPipedInto() && !stream.writableEnded && !stream.destroyed) await waitForUnpipe(stream)
  if (!stream.writableEnded && !stream.destroyed) return

  const isRead = stream instanceof Transform && stream.readableFlowing !== null
  await finished(stream, { readable: isRead })
}

async function waitForUnpipe(stream: Duplex): Promise<void> {
  // The error is read from the stream afterwards. Without a listener, it would end the process.
  const ignore = () => {}
  stream.on('error', ignore)

  await new Promise((resolve) => stream.once('unpipe', resolve))
  // `pipeline` ends the destination just after it has unpiped it.
  await nextTurn()
  if (!stream.destroyed) stream.off('error', ignore)
}

async function waitForWebStream(stream: ReadableStream): Promise<void> {
  const readable = stream as unknown as Readable
  if (!isReadable(readable)) return

  if (!stream.locked) return refuse('a stream that nothing reads')
  await finished(readable)
}

/** One search through a handler's result. */
class Search {
  /** The least depth at which each object was found. */
  readonly #depths = new Map<object, number>()

  constructor(private readonly handling: Handling) {}

  async finish(result: unknown, depth: number, isProperty: boolean): Promise<void> {
    const promises: Promise<void>[] = []
    this.#visit(result, depth, isProperty, promises)

    // All at once, since a rejection that nothing waits for yet would end the process.
    await Promise.all(promises)
  }

  /** `isProperty` says that a plain object encloses the member. */
  #visit(member: unknown, depth: number, isProperty: boolean, promises: Promise<void>[]): void {
    if (Object(member) !== member) return
    const value = member as object
    if ((this.#depths.get(value) ?? Infinity) <= depth) return
    this.#depths.set(value, depth)

    if (hasMethod(value, 'then')) {
      const resolved = Promise.resolve<unknown>(value)
      promises.push(resolved.then((result) => this.finish(result, depth, isProperty)))
      return
    }

    const work = this.#workOf(value, isProperty)
    if (work) return void this.handling.adopt(work)
    if (depth >= DEPTH_MAX) return

    const isRecord = !Array.isArray(value) && isPlain(value)
    for (const inner of isRecord ? propertiesOf(value) : this.#elementsOf(value, isProperty)) {
      this.#visit(inner, depth + 1, isProperty || isRecord, promises)
    }
  }

  #elementsOf(value: object, isProperty: boolean): Iterable<unknown> {
    if (Array.isArray(value)) return value as unknown[]
    if (types.isMap(value) || types.isSet(value)) return promisesOf(value)

    const isListing = !isProperty && LISTING_ITERATOR.test(tagOf(value) ?? '')
    return isListing ? (value as Iterable<unknown>) : []
  }

  /** The end of the work that a value stands for. It fails if that work cannot begin. */
  #workOf(value: object, isProperty: boolean): Promise<void> | undefined {
    if (types.isGeneratorObject(value)) {
      return refuse('a generator, whose code has not run')
    }
    if (isTimer(value)) return waitForTimer(value, this.handling)
    if (this.handling.children.includes(value)) {
      const isThread = 'threadId' in value
      return isThread ? waitForThread(value as Thread) : waitForProcess(value as ChildProcess)
    }

    // The results of HTTP and database clients have their sockets and cursors as properties.
    if (isProperty) return undefined

    if (value instanceof Stream) {
      const isWritable = hasMethod(value, 'write')
      return isWritable ? waitForWritable(value as Duplex) : waitForReadable(value as Readable)
    }
    if (tagOf(value) === 'ReadableStream') return waitForWebStream(value as ReadableStream)
    if (isIterator(value) && !LISTING_ITERATOR.test(tagOf(value) ?? '')) {
      return refuse('an iterator that nothing reads')
    }
    return undefined
  }
}

/**
 * @internal Waits for the promises that a handler returns, as in `items.map(async …)` or
 * `{ a: save() }`, and hands its other work to `handling`.
 */
export async function finishReturned(returned: unknown, handling: Handling): Promise<void> {
  const result = await returned
  if (Object(result) === result) await new Search(handling).finish(result, 0, false)
}
