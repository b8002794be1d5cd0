// Access to JSON as text, because `JSON.parse` rounds integers beyond 2^53.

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
  return text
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
