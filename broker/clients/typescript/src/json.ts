// Access to JSON as text, because `JSON.parse` rounds integers beyond 2^53.

import { types } from 'node:util'

/** The application's own JSON, for the data of events. */
export interface Codec {
  /** Returns JSON text. It gets all data except strings, bytes, `RawJson` and null. */
  encoder?(this: void, data: unknown): string
  /** Gets the exact JSON text when `message.data` is first read, which throws what this throws. */
  decoder?(this: void, json: string): unknown
}

/** JSON text that is sent as it is, as an event's data or a request's body. */
export class RawJson {
  constructor(readonly text: string) {
    // Invalid text would spoil the other events of its batch.
    JSON.parse(text)
  }

  /** `JSON.stringify` cannot embed text, and would write `{"text": …}` in its place. */
  toJSON(): never {
    throw new TypeError('RawJson must be the whole value, and cannot be a part of one')
  }
}

export function stringify(value: unknown): string {
  if (value instanceof RawJson) return value.text
  const text = JSON.stringify(value) as string | undefined
  if (text === undefined) throw new TypeError(`a ${typeof value} is not a JSON value`)
  // `JSON.stringify` escapes only unpaired surrogates, which UTF-8 cannot represent.
  if (text.includes('\\ud') && /\\ud[89a-f]/.test(text.replaceAll('\\\\', ''))) {
    throw new TypeError('a string contains half of a surrogate pair')
  }
  const loss = findLoss(value)
  if (!loss) return text
  const where = loss.path && ` at ${loss.path}`
  throw new TypeError(`JSON would lose the ${loss.what}${where}; convert it, or set \`encoder\``)
}

function isPlain(value: object): boolean {
  const prototype = Object.getPrototypeOf(value) as object | null
  return !prototype || !Object.getPrototypeOf(prototype)
}

/** The first part of an acyclic value that `JSON.stringify` drops, or writes as `null` or `{}`. */
function findLoss(value: unknown): { what: string; path: string } | undefined {
  if (typeof value === 'string' || typeof value === 'boolean' || value === null) return undefined
  const what = lostAsWhole(value)
  if (what) return { what, path: '' }
  if (typeof value !== 'object' || hasToJson(value)) return undefined
  const isArray = Array.isArray(value)
  for (const key of isArray ? value.keys() : Object.keys(value)) {
    const member = (value as Record<string, unknown>)[key]
    // An undefined property reads the same when it is absent, and a bound method is not data.
    if (!isArray && (member === undefined || (typeof member === 'function' && !isPlain(value)))) {
      continue
    }
    const loss = findLoss(member)
    if (loss) return { what: loss.what, path: `/${key}${loss.path}` }
  }
}

const hasToJson = (value: unknown) =>
  typeof (value as { toJSON?: unknown } | undefined)?.toJSON === 'function'

function lostAsWhole(value: unknown): string | undefined {
  if (typeof value === 'number') return Number.isFinite(value) ? undefined : `number ${value}`
  if (hasToJson(value)) return types.isDate(value) && isNaN(+value) ? 'invalid Date' : undefined
  if (typeof value !== 'object') return `${typeof value} value`
  if (!value || Array.isArray(value) || isPlain(value)) return undefined
  if (types.isNumberObject(value)) return lostAsWhole(+value)
  if (types.isStringObject(value) || types.isBooleanObject(value)) return undefined
  // Not `instanceof`, which fails for values of another realm, as in Jest.
  const tag = Object.prototype.toString.call(value).slice('[object '.length, -1)
  const isOpaque = types.isNativeError(value) || ArrayBuffer.isView(value)
  if (isOpaque) return tag
  if (Symbol.asyncIterator in value) return 'stream'
  if (typeof (value as { then?: unknown }).then === 'function') return 'promise'
  if (Object.keys(value).length) return types.isMap(value) || types.isSet(value) ? tag : undefined
  if (tag !== 'Object') return tag
  const members = Object.getOwnPropertyDescriptors(Object.getPrototypeOf(value))
  return Object.values(members).some((it) => 'get' in it) ? 'private fields' : undefined
}

/** Whether the text can be embedded in a batch as it is. */
export function isJson(text: string): boolean {
  try {
    JSON.parse(text)
  } catch {
    return false
  }
  return !/\p{Surrogate}/u.test(text)
}

/** The text of each member of a valid JSON object or array, by its name or index. */
export function members(json: string): Map<string | number, string> {
  const found = new Map<string | number, string>()
  let [depth, start, inString] = [0, 0, false]
  let name: string | undefined
  for (const { 0: token, index } of json.matchAll(/\\.|["{}[\]:,]/g)) {
    if (token === '"') inString = !inString
    else if (inString) continue
    else if (token === '{' || token === '[') {
      if (++depth === 1) start = index + 1
    } else {
      if (depth === 1) {
        const text = json.slice(start, index).trim()
        if (token === ':') name = JSON.parse(text) as string
        else if (text) found.set(name ?? found.size, text)
        start = index + 1
      }
      if (token === '}' || token === ']') depth--
    }
  }
  return found
}
