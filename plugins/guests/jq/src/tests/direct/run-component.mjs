// Runs a component of jq on the cases that standard input lists, and prints all that a host can
// observe: node run-component.mjs COMPONENT
//
// It calls the component's main core module through the canonical ABI. Bytes are shown as Latin-1.
import { readFileSync } from 'node:fs'

/** @typedef {{attributes: Record<string, string | null>, body: string | null}} TestEvent */
/** @typedef {{expression: string, events: TestEvent[]}} Case */

const CORE_MODULE_SECTION = 1
const HEADER_BYTES = 8
const ACCEPTED_AT_MS = 1500

/** The host's refusal of a table that the stage does not pin. */
class Denied extends Error {}

/** @param {Buffer} component */
function largestCoreModule(component) {
  let largest = component.subarray(0, 0)
  for (let at = HEADER_BYTES; at < component.length; ) {
    const kind = component[at++]
    let size = 0
    for (let shift = 0, byte = 0x80; byte >= 0x80; shift += 7) {
      byte = component[at++]
      size |= (byte & 0x7f) << shift
    }
    if (kind === CORE_MODULE_SECTION && size > largest.length) {
      largest = component.subarray(at, at + size)
    }
    at += size
  }
  return largest
}

/** An instance, configured with one expression. */
class Guest {
  /** The log lines and lookups of the current event. @type {unknown[]} */
  calls = []

  /**
   * @param {WebAssembly.Module} module
   * @param {Map<string, string>} rows the table `t`
   */
  constructor(module, rows) {
    /** @type {Record<string, Record<string, Function>>} */
    const imports = {}
    for (const { module: source, name } of WebAssembly.Module.imports(module)) {
      imports[source] ??= {}
      imports[source][name] = (/** @type {number[]} */ ...words) =>
        name === 'write' ? this.log(words) : this.lookUp(name, words, rows)
    }
    this.exports = new WebAssembly.Instance(module, imports).exports
  }

  /** @param {number[]} words */
  log([level, at, length]) {
    this.calls.push([level, this.bytes(at, length)])
  }

  /**
   * Answers `get` and `floor` alike, with the row of exactly this key.
   * @param {string} search
   * @param {number[]} words
   * @param {Map<string, string>} rows
   */
  lookUp(search, [nameAt, nameLength, keyAt, keyLength, resultAt], rows) {
    const name = this.bytes(nameAt, nameLength)
    const key = this.bytes(keyAt, keyLength)
    this.calls.push([search, name, key])
    if (name !== 't') throw new Denied()

    const result = Uint32Array.from(this.putOptional(rows.get(key)))
    new Uint32Array(this.exports.memory.buffer, resultAt).set(result)
  }

  /** Copies text or bytes into the guest, and returns their address and length.
   * @param {string | Buffer} data */
  put(data, alignment = 1) {
    const bytes = Buffer.from(data)
    const at = this.exports.cabi_realloc(0, 0, alignment, bytes.length)
    new Uint8Array(this.exports.memory.buffer).set(bytes, at)
    return [at, bytes.length]
  }

  /** @param {string | Buffer | null | undefined} data */
  putOptional(data) {
    return data == null ? [0, 0, 0] : [1, ...this.put(data)]
  }

  /** @param {number[][]} items the words of each */
  putList(items, alignment = 4) {
    const [at] = this.put(Buffer.from(Uint32Array.from(items.flat()).buffer), alignment)
    return [at, items.length]
  }

  /** @param {number} at @param {number} length */
  bytes(at, length) {
    return Buffer.from(this.exports.memory.buffer, at, length).toString('latin1')
  }

  /** @param {number} at */
  word(at) {
    return new DataView(this.exports.memory.buffer).getUint32(at, true)
  }

  /** The case of a variant, option or result. @param {number} at */
  tag(at) {
    return this.word(at) & 0xff
  }

  /** @param {number} at */
  text(at) {
    return this.bytes(this.word(at), this.word(at + 4))
  }

  /** @param {number} at */
  optionalText(at) {
    return this.tag(at) ? this.text(at + 4) : null
  }

  /** The addresses of a list's items. @param {number} at @param {number} itemBytes */
  items(at, itemBytes) {
    const first = this.word(at)
    return Array.from({ length: this.word(at + 4) }, (_, index) => first + index * itemBytes)
  }

  /** @param {string} expression */
  configure(expression) {
    const config = this.put(JSON.stringify({ expression }))
    const destinations = this.putList([this.put('a'), this.put('b')])
    const result = this.exports.configure(...config, ...destinations)

    if (this.tag(result)) {
      return { problems: this.items(result + 4, 16).map((problem) => this.text(problem + 8)) }
    }
    return { wishes: this.items(result + 4, 8).map((name) => this.text(name)) }
  }

  /** @param {TestEvent} event @param {string[]} wishes */
  transform({ attributes, body }, wishes) {
    const values = this.putList(wishes.map((name) => this.putOptional(attributes[name])))
    const data = this.putOptional(body === null ? null : Buffer.from(body, 'base64'))
    const batch = this.putList([[...values, ACCEPTED_AT_MS, 0, ...data, 0]], 8)
    const results = this.exports.transform(...batch)

    const at = this.word(results)
    const result = this.tag(at)
      ? { failure: [this.tag(at + 4), this.text(at + 8), this.text(at + 16)] }
      : { outputs: this.items(at + 4, 48).map((output) => this.output(output)) }
    this.exports.cabi_post_transform(results)
    return result
  }

  /** @param {number} at */
  output(at) {
    return {
      to: this.items(at, 8).map((name) => this.text(name)),
      data: this.optionalText(at + 8),
      edits: this.items(at + 20, 20).map((edit) => [this.text(edit), this.optionalText(edit + 8)]),
      delay: this.tag(at + 32) ? [this.word(at + 40), this.word(at + 44)] : null,
    }
  }
}

/**
 * Returns the result of the configuration, and that of each event.
 * @param {Case} testCase
 * @param {() => Guest} instantiate
 */
function run({ expression, events }, instantiate) {
  let guest = instantiate()
  const setup = guest.configure(expression)
  const { wishes } = setup
  if (!wishes) return [setup]

  const results = events.map((event) => {
    const calls = (guest.calls = [])
    try {
      return { ...guest.transform(event, wishes), calls }
    } catch (error) {
      // The broker also replaces an instance whose call was cut short.
      if (!(error instanceof Denied)) throw error
      guest = instantiate()
      guest.configure(expression)
      return { calls }
    }
  })
  return [setup, ...results]
}

const module = new WebAssembly.Module(largestCoreModule(readFileSync(process.argv[2])))
/** @type {{rows: [string, string][], cases: Case[]}} */
const { rows, cases } = JSON.parse(readFileSync(0, 'utf8'))
const instantiate = () => new Guest(module, new Map(rows))
const results = cases.map((testCase) => run(testCase, instantiate))
console.log(JSON.stringify(results.map((list) => list.map((result) => JSON.stringify(result)))))
