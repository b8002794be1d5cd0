// Converts between a plugin's values and the `lookups` interface. A value of the wrong type must
// throw here, since it would crash the engine later.
import { numberText } from './digits.js';
import { read } from './json.js';

/**
 * @typedef {object} Imports The functions of the `lookups` interface.
 * @property {(name: string, key: string) => Uint8Array | null} get
 * @property {(name: string, key: string) => Uint8Array | null} floor
 * @property {(name: string, key: string, data: Uint8Array) => Uint8Array} hmac
 */

/** The property through which `lookups` of `index.js` finds the running plugin's lookups. */
const ACTIVE_LOOKUPS = Symbol.for('millrace-plugin.lookups');

const HEX_PAIRS = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, '0'));

const encoder = new TextEncoder();

export class Lookups {
  #imports;

  /** @param {Imports | undefined} imports `undefined` if the plugin does not declare lookups. */
  constructor(imports) {
    this.#imports = imports;
  }

  /** Directs the plugin's calls here. A test can have several plugins with different lookups. */
  activate() {
    /** @type {any} */ (globalThis)[ACTIVE_LOOKUPS] = this;
  }

  /**
   * @param {unknown} name
   * @param {unknown} key
   */
  get(name, key) {
    return this.#find('get', name, key);
  }

  /**
   * @param {unknown} name
   * @param {unknown} key
   */
  floor(name, key) {
    return this.#find('floor', name, key);
  }

  /**
   * @param {unknown} name
   * @param {unknown} key
   * @param {unknown} data
   * @param {unknown} encoding
   */
  hmac(name, key, data, encoding) {
    const imports = this.#declared();
    if (encoding !== undefined && encoding !== 'hex') {
      throw new TypeError(`the encoding of an HMAC must be 'hex' or left out, not ${encoding}`);
    }

    const lookup = checkText(name, "a lookup's name");
    const hash = imports.hmac(lookup, checkText(key, "a secret's name"), toBytes(data));
    return encoding ? hash.reduce((hex, byte) => hex + HEX_PAIRS[byte], '') : hash;
  }

  /**
   * @param {'get' | 'floor'} search
   * @param {unknown} name
   * @param {unknown} key
   */
  #find(search, name, key) {
    const imports = this.#declared();
    const lookup = checkText(name, "a lookup's name");
    if (key == null) return undefined;

    const row = imports[search](lookup, keyText(key));
    return row ? read(row) : undefined;
  }

  #declared() {
    if (this.#imports) return this.#imports;
    throw new TypeError('the plugin uses lookups: add `static lookups = true;` to its class');
  }
}

/**
 * @param {unknown} value
 * @param {string} label
 */
function checkText(value, label) {
  if (typeof value === 'string') return value.toWellFormed();
  throw new TypeError(`${label} must be a string, not of type ${typeof value}`);
}

/** @param {unknown} key */
function keyText(key) {
  if (typeof key === 'string') return key.toWellFormed();
  if (typeof key === 'bigint') return String(key);
  if (typeof key === 'number') return numberText(key);
  throw new TypeError(`a lookup's key must be a string or a number, not of type ${typeof key}`);
}

/** @param {unknown} data */
function toBytes(data) {
  if (typeof data === 'string') return encoder.encode(data);
  if (data instanceof ArrayBuffer) return new Uint8Array(data);
  if (ArrayBuffer.isView(data)) {
    return new Uint8Array(data.buffer, data.byteOffset, data.byteLength);
  }
  throw new TypeError(`the data of an HMAC must be a string or bytes, not of type ${typeof data}`);
}
