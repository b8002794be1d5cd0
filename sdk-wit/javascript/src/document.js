// JSON data that is read and edited by path, without parsing all of it. `native/paths` does the
// work, and `index.d.ts` documents the methods.
import { currentEvent, encodeJson } from './digits.js';
import { Reject } from './index.js';

/** @import { JsonType, Path } from './index.js' */

/**
 * @typedef {object} NativePaths The functions of `native.wit` for paths.
 * @property {(bytes: Uint8Array) => boolean} isJson
 * @property {(json: Uint8Array, path: string, event: number) => string?} getPath
 * @property {(json: Uint8Array, path: string) => number} peekPath
 * @property {(json: Uint8Array, path: string, value: Uint8Array) => Uint8Array?} setPath
 * @property {(json: Uint8Array, path: string) => Uint8Array} removePath
 */

/**
 * The types other than numbers, by the first character of a value.
 * @type {Record<string, JsonType>}
 */
const TYPES = { '{': 'object', '[': 'array', '"': 'string', t: 'boolean', f: 'boolean', n: 'null' };

const BYTE_ORDER_MARK = [0xef, 0xbb, 0xbf];

/** @type {NativePaths} */
let native;

/** @param {NativePaths} functions */
export function useNativePaths({ isJson, getPath, peekPath, setPath, removePath }) {
  native = { isJson, getPath, peekPath, setPath, removePath };
}

/**
 * Returns nothing unless the bytes are valid JSON.
 * @param {Uint8Array} bytes
 */
export function toDocument(bytes) {
  if (native.isJson(bytes)) return new Document(bytes);

  // `Event.json` also ignores a byte order mark.
  const hasMark = BYTE_ORDER_MARK.every((byte, index) => bytes[index] === byte);
  const rest = bytes.subarray(BYTE_ORDER_MARK.length);
  return hasMark && native.isJson(rest) ? new Document(rest) : undefined;
}

export class Document {
  /** An edit replaces the array, so that it may be the event's own. */
  #json;

  /** @param {Uint8Array} json */
  constructor(json) {
    this.#json = json;
  }

  /** @param {Document} data */
  static bytesOf(data) {
    return data.#json;
  }

  /** @param {Path} path */
  get(path) {
    const text = native.getPath(this.#json, encodePath(path), currentEvent());
    return text == null ? undefined : JSON.parse(text);
  }

  /** @param {Path} path */
  has(path) {
    return native.peekPath(this.#json, encodePath(path)) !== 0;
  }

  /** @param {Path} path */
  typeOf(path) {
    const firstByte = native.peekPath(this.#json, encodePath(path));
    return firstByte === 0 ? undefined : (TYPES[String.fromCharCode(firstByte)] ?? 'number');
  }

  /**
   * @param {Path} path
   * @param {unknown} value
   */
  set(path, value) {
    const steps = encodePath(path);
    // `JSON.stringify` would write these as `{}`.
    const isOpaque = value instanceof Promise || value instanceof Map || value instanceof Set;
    const valueJson = encodeJson(value, steps);
    if (isOpaque || valueJson.length === 0) {
      throw new TypeError(`the value for ${pointer(path)} has no JSON form: ${String(value)}`);
    }

    const edited = native.setPath(this.#json, steps, valueJson);
    if (!edited) throw obstacle(this, path);
    this.#json = edited;
  }

  /** @param {Path} path */
  remove(path) {
    const steps = encodePath(path);
    if (path.length === 0) throw new RangeError('the path to remove must not be empty');
    this.#json = native.removePath(this.#json, steps);
  }

  /** Without this, a document that is returned in place of an output would pass for `{}`. */
  get [Symbol.toStringTag]() {
    return 'Document';
  }

  /** Lets a document be part of another value. */
  toJSON() {
    return this.get([]);
  }
}

/** @param {Path} path */
function encodePath(path) {
  let isValid = Array.isArray(path);
  for (let depth = 0; isValid && depth < path.length; depth++) {
    isValid = typeof path[depth] === 'string' || Number.isSafeInteger(path[depth]);
  }
  if (isValid) return JSON.stringify(path);

  const found = Array.isArray(path) ? `[${path.map(String).join(', ')}]` : `'${String(path)}'`;
  throw new TypeError(`a path is an array of names and indexes, like ['items', 0], not ${found}`);
}

/**
 * Explains why a path cannot be set.
 * @param {Document} data
 * @param {Path} path
 */
function obstacle(data, path) {
  let depth = 0;
  while (data.has(path.slice(0, depth + 1))) depth++;

  const parent = pointer(path.slice(0, depth));
  const found = data.typeOf(path.slice(0, depth));
  const needed = typeof path[depth] === 'string' ? 'object' : 'array';
  const cause =
    found === needed ? 'an index is out of range' : `${parent} is of type ${found}, not ${needed}`;
  return new Reject('invalid_data', `cannot set ${pointer(path)}: ${cause}`, parent);
}

/**
 * Returns the JSON Pointer of a path within the event.
 * @param {Path} path
 */
function pointer(path) {
  const tokens = path.map((step) => String(step).replaceAll('~', '~0').replaceAll('/', '~1'));
  return ['/data', ...tokens].join('/');
}
