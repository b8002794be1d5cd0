// Events as producers write them and consumers read them.

import { isUtf8 } from 'node:buffer'
import { randomUUID } from 'node:crypto'
import { isAnyArrayBuffer } from 'node:util/types'
import { isJson, members, RawJson, stringify, type Codec } from './json.js'
import { closest } from './spelling.js'

export interface EventOptions {
  /** By default a random UUID. */
  id?: string
  /** By default `millrace.message`. */
  type?: string
  /** By default `/millrace/client`. */
  source?: string
  subject?: string
  /** The `partitionkey`. Events with one key are stored in the order of the calls. */
  key?: string
  /** Until the event is delivered, by this machine's clock. Even 0 overrides the queue's delay. */
  delaySeconds?: number
  /**
   * By default text for a string, `application/octet-stream` for bytes, and otherwise JSON. With a
   * JSON type, bytes that are JSON and a string that is a JSON object or array are sent as that.
   */
  contentType?: string
  /** By default that of OpenTelemetry's current trace, if there is one. */
  traceparent?: string
  tracestate?: string
  /** Further attributes, such as `priority` or `deduplicationid`. */
  extensions?: Readonly<Record<string, string | number | boolean>>
}

/** The broker has stored the event. */
export interface Accepted {
  id: string
  /** The event's number in its topic or queue. */
  sequence: number
  /** The number of messages that a topic made of it. Undefined for a queue. */
  deliveries?: number
  /** Whether deduplication recognized it. The numbers are then those of the original. */
  duplicate: boolean
}

/** An event in its JSON form. */
export interface CloudEvent {
  id: string
  type: string
  source: string
  subject?: string
  datacontenttype?: string
  partitionkey?: string | number | boolean
  traceparent?: string
  tracestate?: string
  data_base64?: string
  [attribute: string]: unknown
}

/** The origin of a dead letter. */
export interface DeadLetter {
  queue: string
  reason: string
  detail?: string
}

/** What `Message.of` takes besides the data. */
export interface MessageOptions extends EventOptions, Codec {
  /** By default 1. */
  receiveCount?: number
  deadLetter?: Readonly<DeadLetter>
}

const OPTIONS: (keyof EventOptions)[] = [
  'id', 'type', 'source', 'subject', 'key', 'delaySeconds', 'contentType', 'traceparent',
  'tracestate', 'extensions',
]
const JSON_TYPE = /^[^;]*[/+]json\s*(;|$)/i
const RESERVED = /^(specversion|id|type|source|subject|datacontenttype|data|data_base64)$/

export function bytesOf(data: unknown): Buffer | undefined {
  if (ArrayBuffer.isView(data)) return Buffer.from(data.buffer, data.byteOffset, data.byteLength)
  return isAnyArrayBuffer(data) ? Buffer.from(data) : undefined
}

/** The attributes of a new event. The broker checks their values. */
export function newEvent(options: EventOptions): CloudEvent {
  const { id, type, source, subject, key, contentType, traceparent, tracestate, ...rest } = options
  const { delaySeconds, extensions, ...unknown } = rest
  const [stray] = Object.keys(unknown)
  if (stray) {
    const meant = closest('event', stray, OPTIONS) ?? 'extensions'
    throw new TypeError(`${stray} is not an option of an event; use \`${meant}\``)
  }
  const reserved = Object.keys(extensions ?? {}).find((it) => RESERVED.test(it))
  if (reserved) throw new TypeError(`${reserved} cannot be an extension`)
  const event: CloudEvent = {
    specversion: '1.0',
    id: id ?? randomUUID(),
    type: type ?? 'millrace.message',
    source: source ?? '/millrace/client',
    time: new Date().toISOString(),
    ...extensions,
  }
  // The broker takes only 32-bit integers as numbers. Those stay numbers, which filters may match.
  const isRefusedNumber = Number.isFinite(key) && !Object.is(Number(key) | 0, key)
  const partitionkey = isRefusedNumber || typeof key === 'bigint' ? String(key) : key
  const more = { subject, partitionkey, datacontenttype: contentType, traceparent, tracestate }
  for (const [name, value] of Object.entries(more)) if (value != null) event[name] = value
  if (delaySeconds != null) {
    event.deliverat = new Date(Date.now() + delaySeconds * 1000).toISOString()
  }
  return event
}

/** The JSON in bytes or a string that the application has encoded itself. */
function encodedJson(data: unknown, bytes?: Buffer): string | undefined {
  const isDocument = typeof data === 'string' && /^\s*[[{]/.test(data)
  const text = isDocument ? data : bytes && isUtf8(bytes) && bytes.toString()
  return text && isJson(text) ? text.trim() : undefined
}

function encodeValue(data: unknown, encoder: Codec['encoder']): string {
  if (!encoder || typeof data === 'string' || data instanceof RawJson) return stringify(data)
  const text = encoder(data)
  // Invalid text would spoil the other events of its batch.
  if (typeof text === 'string' && isJson(text)) return text
  throw new TypeError('`encoder` must return JSON text')
}

export function encodeEvent(event: CloudEvent, data: unknown, encoder: Codec['encoder']): string {
  if (data == null) return stringify(event)
  const bytes = bytesOf(data)
  const type = typeof data === 'string' ? 'text/plain; charset=utf-8' : 'application/json'
  const head = stringify({ datacontenttype: bytes ? 'application/octet-stream' : type, ...event })
  let json = JSON_TYPE.test(event.datacontenttype ?? '') ? encodedJson(data, bytes) : undefined
  if (!bytes) json ??= encodeValue(data, encoder)
  const tail = json ? `"data":${json}` : `"data_base64":"${bytes!.toString('base64')}"`
  return `${head.slice(0, -1)},${tail}}`
}

export interface Received {
  event: CloudEvent
  receipt: string
  sequence: number
  receive_count: number
  dead_letter?: DeadLetter
}

/** A leased message. Nothing checks that its data is a `T`. */
export class Message<T = unknown> {
  /** The whole CloudEvent, with all extensions. */
  readonly event: Readonly<CloudEvent>
  /** Parsed JSON, a string, a `Buffer` or undefined. See `rawData` for integers beyond 2^53. */
  readonly data: T
  readonly id: string
  readonly type: string
  readonly source: string
  readonly subject?: string
  readonly key?: string
  readonly contentType?: string
  readonly traceparent?: string
  readonly tracestate?: string
  readonly receipt: string
  readonly sequence: number
  /** The number of this attempt, from 1. */
  readonly receiveCount: number
  readonly deadLetter?: DeadLetter
  readonly #text: () => string
  readonly #decoded?: string

  /** A message for a handler's unit test, as it would arrive after `send(data, options)`. */
  static of<T = unknown>(data?: T | RawJson, options: MessageOptions = {}): Message<T> {
    const { receiveCount = 1, deadLetter, encoder, decoder, ...attributes } = options
    const text = `{"event":${encodeEvent(newEvent(attributes), data, encoder)}}`
    const { event } = JSON.parse(text) as Received
    const lease = { receipt: randomUUID(), receive_count: receiveCount, dead_letter: deadLetter }
    return new Message({ event, sequence: 1, ...lease }, () => text, decoder)
  }

  /** @internal The messages of a response, whose text is split only if a part is asked for. */
  static read<T>(items: Received[], response: string, decoder: Codec['decoder']): Message<T>[] {
    let texts: Map<string | number, string> | undefined
    const textOf = (at: number) => (texts ??= members(members(response).get('messages')!)).get(at)!
    return items.map((it, at) => new Message<T>(it, () => textOf(at), decoder))
  }

  private constructor(received: Received, text: () => string, decoder: Codec['decoder']) {
    const { event } = received
    const { data, data_base64: base64 } = event
    this.event = event
    const bytes = base64 === undefined ? undefined : Buffer.from(base64, 'base64')
    this.data = (bytes ?? data) as T
    if (bytes && JSON_TYPE.test(event.datacontenttype ?? '') && isUtf8(bytes)) {
      try {
        this.data = JSON.parse(bytes.toString()) as T
        this.#decoded = bytes.toString()
      } catch {
        // The broker does not check JSON that a producer passes as bytes, so it may stay bytes.
      }
    }
    this.id = event.id
    this.type = event.type
    this.source = event.source
    this.subject = event.subject
    this.key = event.partitionkey?.toString()
    this.contentType = event.datacontenttype
    this.traceparent = event.traceparent
    this.tracestate = event.tracestate
    this.receipt = received.receipt
    this.sequence = received.sequence
    this.receiveCount = received.receive_count
    this.deadLetter = received.dead_letter
    this.#text = text
    const isText = typeof data === 'string' && !JSON_TYPE.test(this.contentType ?? '/json')
    if (decoder && (this.#decoded || (data !== undefined && !isText))) {
      // On first use, so that data which cannot be decoded fails its handler and not the receive.
      let decoded: { value: unknown } | undefined
      const get = () => (decoded ??= { value: decoder(this.rawData!) }).value
      Object.defineProperty(this, 'data', { get })
    }
  }

  /** The JSON text of the event, as the broker sent it. */
  get rawEvent(): string {
    return members(this.#text()).get('event')!
  }

  /** The JSON text of the data. Undefined for bytes, and without data. */
  get rawData(): string | undefined {
    return this.#decoded ?? members(this.rawEvent).get('data')
  }
}
