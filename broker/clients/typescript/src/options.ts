// The options of clients and workers, with their defaults and limits.

import { readFile } from 'node:fs/promises'
import { validateHeaderValue } from 'node:http'
import { Certificates } from './certificates.js'
import { BadAddressError } from './errors.js'
import type { Message } from './events.js'
import type { Codec } from './json.js'
import { Log, type Logger } from './log.js'
import { proxyFor } from './proxy.js'
import { checkOptions } from './spelling.js'

export interface ClientOptions extends Codec {
  /** The nodes. By default `MILLRACE_SERVER`, with commas, or `http://127.0.0.1:7440`. */
  urls?: string | readonly string[]
  /** A function is called per request. By default `MILLRACE_TOKEN_FILE` or `MILLRACE_TOKEN`. */
  token?: string | (() => string | Promise<string>)
  /** A PEM file with the authority to trust. By default `MILLRACE_CA`. */
  ca?: string
  /** A PEM file with the client's certificate. By default `MILLRACE_CERT`. */
  cert?: string
  /** A PEM file with the certificate's private key. By default the key is in `cert`. */
  key?: string
  /** By default `MILLRACE_ACCOUNT`. */
  account?: string
  /** How long a call is retried: 60. Keep it well below `deduplication_seconds`. */
  timeoutSeconds?: number
  /** How long a node may be silent: 10, and at most a third of `timeoutSeconds`. */
  requestTimeoutSeconds?: number
  /** The room for events that have no result yet: 32 MiB. */
  bufferBytes?: number
  /** Whether requests for a topic or queue go to the URL of the node that leads it: true. */
  followLeader?: boolean
  /** By default `console`. */
  logger?: Logger
}

export interface WorkOptions {
  /** Handlers at a time: 1. */
  concurrency?: number
  /**
   * One message of a key at a time, which needs a FIFO queue. `false` says that no order is
   * intended. By default `work` keeps no order, and `workBatch` follows the queue's kind.
   */
  ordered?: boolean
  /** Replaces the queue's `visibility_seconds`, and is extended while a handler runs: 30. */
  leaseSeconds?: number
  /** The handler is then cancelled, and its message nacked: 3600. */
  handlerTimeoutSeconds?: number
  /** After a stop, handlers are then cancelled, and their messages released: 20. */
  graceSeconds?: number
  /** Whether the worker slows down while every call fails, which saves attempts: true. */
  slowDown?: boolean
  /** Takes each error that nacks a message, in place of the log. It cannot change the nack. */
  onError?(this: void, error: unknown, message: Message): unknown
}

/** `concurrency` counts batches. */
export interface BatchOptions extends WorkOptions {
  /** The most messages in a batch, up to 1000: 100. */
  max?: number
  /** How long after its first message a batch starts although it is not full: 1. */
  waitSeconds?: number
  /**
   * Whether a failed batch is handed over again in halves, until its bad messages are alone: true.
   * If false, an error, or a `Reject` that names no message, applies to the whole batch.
   */
  narrow?: boolean
}

const CLIENT_OPTIONS: (keyof ClientOptions)[] = [
  'urls', 'token', 'ca', 'cert', 'key', 'account', 'timeoutSeconds', 'requestTimeoutSeconds',
  'bufferBytes', 'followLeader', 'logger', 'encoder', 'decoder',
]
const WORK_OPTIONS: (keyof WorkOptions)[] = [
  'concurrency', 'ordered', 'leaseSeconds', 'handlerTimeoutSeconds', 'graceSeconds', 'slowDown',
  'onError',
]

function checkFunctions(options: Record<string, unknown>): void {
  const wrong = Object.keys(options).find((it) => options[it] && typeof options[it] !== 'function')
  if (wrong) throw new TypeError(`${wrong} must be a function`)
}

export function check(isValid: boolean, rule: string): void {
  if (!isValid) throw new RangeError(rule)
}

const variable = (name: string) => process.env[`MILLRACE_${name}`] || undefined

/** @internal */
export type Settings = ReturnType<typeof clientSettings>

/** @internal */
export function clientSettings(options: ClientOptions) {
  const log = new Log(options?.logger ?? console)
  checkOptions('Client', options, CLIENT_OPTIONS, log)
  const { encoder, decoder } = options
  checkFunctions({ encoder, decoder })
  const { timeoutSeconds: timeout = 60, requestTimeoutSeconds = 10 } = options
  const { bufferBytes = 32 << 20, followLeader = true, account = variable('ACCOUNT') } = options
  check(timeout > 0 && requestTimeoutSeconds > 0, 'the timeouts must be positive')
  check(bufferBytes > 0, 'bufferBytes must be positive')
  if (account) validateHeaderValue('millrace-account', account)
  const urls = checkUrls(options.urls ?? variable('SERVER') ?? 'http://127.0.0.1:7440')
  const { ca = variable('CA'), cert = variable('CERT'), key } = options
  const isTls = urls[0].startsWith('https:')
  const certificates = isTls ? new Certificates({ ca, cert, key }) : undefined
  const proxies = urls.map(proxyFor)
  const file = variable('TOKEN_FILE')
  const token = options.token ?? (file ? () => readFile(file, 'utf8') : variable('TOKEN'))
  const requestTimeout = Math.min(requestTimeoutSeconds, timeout / 3)
  return {
    urls, certificates, proxies, token, account, timeout, requestTimeout, bufferBytes,
    followLeader, log, encoder, decoder,
  }
}

/** @internal */
export type WorkSettings = ReturnType<typeof sharedSettings>

const isWithin = (value: number, min: number, max: number) =>
  Number.isInteger(value) && value >= min && value <= max

/** @internal */
export function workSettings(options: WorkOptions, log: Log): WorkSettings {
  checkOptions('work', options, WORK_OPTIONS, log)
  return sharedSettings(options)
}

/** @internal */
export function batchSettings(options: BatchOptions, log: Log): WorkSettings {
  checkOptions('workBatch', options, [...WORK_OPTIONS, 'max', 'waitSeconds', 'narrow'], log)
  const { max = 100, waitSeconds = 1 } = options
  check(isWithin(max, 1, 1000), 'max must be an integer from 1 to 1000')
  check(waitSeconds >= 0, 'waitSeconds cannot be negative')

  const batchWaitSeconds = Number(waitSeconds)
  const narrow = options.narrow ?? true
  return { ...sharedSettings(options), isBatched: true, batchMax: max, batchWaitSeconds, narrow }
}

function sharedSettings(options: WorkOptions) {
  const { concurrency = 1, leaseSeconds = 30 } = options
  const { handlerTimeoutSeconds = 3600, graceSeconds = 20, onError } = options
  checkFunctions({ onError })
  check(isWithin(concurrency, 1, 1000), 'concurrency must be an integer from 1 to 1000')
  check(isWithin(leaseSeconds, 3, 43_200), 'leaseSeconds must be an integer from 3 to 43200')
  check(handlerTimeoutSeconds > 0, 'handlerTimeoutSeconds must be positive')
  check(graceSeconds >= 0, 'graceSeconds cannot be negative')

  return {
    concurrency, leaseSeconds, handlerTimeoutSeconds, graceSeconds, onError,
    ordered: options.ordered ?? undefined,
    slowDown: options.slowDown ?? true,
    isBatched: false, batchMax: 1, batchWaitSeconds: 0, narrow: false,
  }
}

/** The errors do not quote a URL, which could contain a secret. */
function checkUrls(given: string | readonly string[]): string[] {
  const texts = typeof given === 'string' ? given.split(',') : given
  if (!texts.length || !texts.every((it) => /^\s*https?:\/\//i.test(it) && URL.canParse(it))) {
    throw new BadAddressError('give each node as http://HOST:PORT or https://HOST:PORT')
  }
  const urls = texts.map((it) => new URL(it))
  if (urls.some((it) => it.username || it.password || it.search || it.hash)) {
    throw new BadAddressError('a URL cannot have credentials, a query or a fragment; use `token`')
  }
  if (urls.some((it) => it.protocol !== urls[0].protocol)) {
    throw new BadAddressError('the URLs mix http and https; use the same scheme for all nodes')
  }
  return urls.map((it) => it.origin + it.pathname.replace(/\/+$/, ''))
}
