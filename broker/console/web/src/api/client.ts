// The public API, typed by the OpenAPI document that the broker serves (`npm run types`).
import { session } from '../session.svelte'
import { configOf, merge } from './merge'
import type { components, paths } from './schema'

export type Schemas = components['schemas']

type Method = 'get' | 'put' | 'post' | 'delete'
type Known<M extends Method> = {
  [P in keyof paths]: paths[P] extends Record<M, { responses: unknown }> ? P : never
}[keyof paths]
type Success = 200 | 201 | 202 | 204
type Json<R> = R extends { content: { 'application/json': infer T } } ? T : undefined
type Answer<O> = O extends { responses: infer R }
  ? { [S in keyof R & Success]: Json<R[S]> }[keyof R & Success]
  : never
type Named<O> = O extends { parameters: { path: infer P } } ? { path: P } : { path?: undefined }
type Asked<O> = O extends { parameters: { query?: infer Q } }
  ? { query?: Q }
  : { query?: undefined }

interface Sent {
  /** Sent as JSON, unless it is text or a file. */
  body?: unknown
  headers?: Record<string, string>
  signal?: AbortSignal
  /** Whether the response has events, whose `data` becomes a `RawJson`. */
  isExact?: boolean
  /** Whether the request changes nothing, whatever its method. */
  isQuestion?: boolean
  /** Whether other changes follow at once: the page asks for new figures behind the last one. */
  isPart?: boolean
  /** How long the answer may take, in milliseconds. */
  patience?: number
}
interface Put {
  /**
   * The resource as it was read, or `undefined` for a new one. `body` is merged into it, and the
   * request fails after a concurrent change. `'any'` replaces whatever is stored with `body`.
   */
  before: { version?: number } | undefined | 'any'
}
type Options<M, O> = Named<O> & Asked<O> & Sent & (M extends 'put' ? Put : unknown)
type AnyOptions = Sent & Partial<Put> & { path?: object; query?: object }

const PATIENCE = 15_000

/** A refusal, or silence: `status` is 0 when the broker did not answer. */
export class Problem extends Error {
  constructor(
    readonly status: number,
    readonly code: string,
    detail: string,
    readonly request = '',
    readonly errors: Schemas['Problem'][] = [],
  ) {
    super(detail)
  }
}

/** Sends a request; `{name}` in the path stands for a part of `options.path`. */
export async function call<M extends Method, P extends Known<M>>(
  method: M,
  path: P,
  options: Options<M, paths[P][M]>,
): Promise<Answer<paths[P][M]>> {
  const given = options as AnyOptions
  const response = await send(method, path, method === 'put' ? update(given) : given)
  const isJson = response.headers.get('content-type')?.startsWith('application/json')
  if (!isJson) return undefined as Answer<paths[P][M]>
  return options.isExact ? parseExact(await response.text()) : parse(await response.text())
}

/** A `PUT` replaces the whole resource, so it must repeat the fields that do not change. */
function update({ before, body = {}, ...options }: AnyOptions): AnyOptions {
  if (before === 'any') return { ...options, body }
  const headers = { ...options.headers }
  if (before) headers['if-match'] = `"${before.version}"`
  else headers['if-none-match'] = '*'
  return { ...options, headers, body: merge(configOf(before), body) }
}

/** A token of JSON text: a string, a number or word, or punctuation. */
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[^\s"{}[\],:]+|\S/g

/** JSON that stays text, because `JSON.parse` rounds numbers and reorders members. */
export class RawJson {
  constructor(readonly text: string) {}

  /** The content, if this is a string without half of a surrogate pair. */
  get string(): string | undefined {
    const content = this.text.startsWith('"') ? (JSON.parse(this.text) as string) : undefined
    return content !== undefined && /\p{Surrogate}/u.test(content) ? undefined : content
  }
}

/** An integer that a JavaScript number would round. It keeps its digits, and still calculates. */
export class LongInteger extends RawJson {
  valueOf = () => Number(this.text)
  toString = () => this.text
  /** For comparisons of `JSON.stringify`. Requests and forms use `stringify` and `indented`. */
  toJSON = () => this.text
}

type Reviver = (name: string, value: unknown) => unknown

/** As `JSON.parse`, but long integers stay exact, so that saving a resource does not change them. */
export function parse(text: string, revive?: Reviver): never {
  // This comes first, so that an error has its position in the original text.
  const parsed = JSON.parse(text, revive) as never
  if (!/\d{16}/.test(text)) return parsed
  const mark = `${Math.random()}:`
  const isLong = (token: string) => /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token))
  const marked = text.replace(TOKEN, (token) => (isLong(token) ? `"${mark}${token}"` : token))
  return JSON.parse(marked, (name, value) => {
    const isMarked = typeof value === 'string' && value.startsWith(mark)
    if (isMarked) return new LongInteger(value.slice(mark.length))
    return revive ? revive(name, value) : value
  }) as never
}

/** A value that replaces the stored one, instead of being merged into it. */
export const whole = (value: unknown) => new RawJson(stringify(value))

/** How a token changes the level of nesting. */
const nesting = (token: string) => Number('{['.includes(token)) - Number('}]'.includes(token))

/** Parses valid JSON. The value of each member named `data` becomes a `RawJson`. */
function parseExact(text: string): never {
  let [quoted, copied, start, level, previous] = ['', 0, 0, 0, '']
  for (const { 0: token, index } of text.matchAll(TOKEN)) {
    if (!start) {
      if (token === ':' && JSON.parse(previous) === 'data') start = index + 1
      previous = token
    } else if ((level += nesting(token)) === 0) {
      const end = index + token.length
      quoted += text.slice(copied, start) + JSON.stringify(text.slice(start, end).trim())
      copied = end
      start = 0
    }
  }
  const revive: Reviver = (name, value) => (name === 'data' ? new RawJson(value as string) : value)
  return parse(quoted + text.slice(copied), revive)
}

/** As `JSON.stringify`, with the text of each `RawJson` in its place. */
export function stringify(value: unknown): string {
  if (value instanceof RawJson) return value.text
  if (Array.isArray(value)) return `[${value.map(stringify).join()}]`
  if (typeof value !== 'object' || value === null) return JSON.stringify(value) ?? 'null'
  const members = Object.entries(value).filter(([, member]) => member !== undefined)
  return `{${members.map(([name, member]) => `${JSON.stringify(name)}:${stringify(member)}`)}}`
}

/** JSON text without the white space between its tokens. */
export const compact = (text: string) => text.match(TOKEN)?.join('') ?? ''

/** As `stringify`, with each member and item on a line of its own. */
export function indented(value: unknown): string {
  let [text, level, previous] = ['', 0, '']
  for (const [token] of stringify(value).matchAll(TOKEN)) {
    const [isFirst, isEnd] = [nesting(previous) > 0, nesting(token) < 0]
    level += Number(isFirst) - Number(isEnd)
    if (isFirst !== isEnd || previous === ',') text += '\n' + '  '.repeat(level)
    text += token === ':' ? ': ' : token
    previous = token
  }
  return text
}

/** The text of an answer that is not JSON. */
export async function text(path: Known<'get'>, signal?: AbortSignal): Promise<string> {
  return (await send('get', path, { signal })).text()
}

/** The lists that take `visible`. */
const LIST =
  /\/(queues|topics|subscriptions|plugins|lookups|links|schedules|alarms|notifiers|silences|users|teams|policies|collaborators|accounts)$/

/** Whether a list was refused. Only then is `visible` sent, which older nodes would reject. */
let isRestricted = false

async function send(method: Method, path: string, options: AnyOptions): Promise<Response> {
  const { body, signal, patience = PATIENCE } = options
  const isList = method === 'get' && LIST.test(path)
  const visible = (isList && isRestricted) || undefined
  const url = address(path, { ...options, query: { ...options.query, visible } })
  const headers: Record<string, string> = { ...options.headers }
  if (session.key) headers['millrace-session'] ??= session.key
  if (session.account) headers['millrace-account'] = session.account
  const isRaw = body === undefined || typeof body === 'string' || body instanceof Blob
  if (!isRaw) headers['content-type'] ??= 'application/json'
  const late = AbortSignal.timeout(patience)
  const request: RequestInit = {
    method: method.toUpperCase(),
    headers,
    body: isRaw ? (body as BodyInit) : stringify(body),
    signal: signal ? AbortSignal.any([signal, late]) : late,
    // The tag of a queue is that of its settings: browsers would keep its counters, too.
    cache: 'no-store',
    // The cookie of the session. Without one, browsers would ask for a password by themselves when the
    // broker wants a token.
    credentials: 'millrace-session' in headers ? 'same-origin' : 'omit',
  }
  const response = await fetch(url, request).catch((error: Error) => {
    if (signal?.aborted) throw error
    throw new Problem(0, late.aborted ? 'no_answer' : 'unreachable', error.message)
  })
  if (response.ok) {
    if (method !== 'get' && !options.isQuestion && !options.isPart) session.changes += 1
    return response
  }
  if (response.status === 403 && isList && !visible) {
    isRestricted = true
    return send(method, path, options)
  }
  if (response.status === 401) session.refuse()
  // Somebody else has changed the thing: the page shows an old one.
  if (response.status === 412) session.changes += 1
  throw await refusal(response)
}

/** The API lies beside the console, also behind a proxy that adds a path. */
function address(path: string, { path: parts, query }: AnyOptions): URL {
  const part = (name: string) =>
    encodeURIComponent(String((parts as Record<string, unknown>)[name]))
  const filled = path.slice(1).replace(/\{(\w+)\}/g, (_, name: string) => part(name))
  const url = new URL(`../${filled}`, document.baseURI)
  for (const [name, value] of Object.entries(query ?? {})) {
    if (value !== undefined && value !== '') url.searchParams.set(name, String(value))
  }
  return url
}

async function refusal(response: Response): Promise<Problem> {
  const said = await response.json().catch(() => undefined)
  const request = response.headers.get('x-request-id') ?? ''
  const code = said?.code ?? `http_${response.status}`
  return new Problem(
    response.status,
    code,
    said?.detail ?? response.statusText,
    request,
    said?.errors,
  )
}
