// The lookups of a plugin under test, with the functions of the contract.
import { createHmac } from 'node:crypto';

/** @import { TestLookup } from './testing.js' */
/** @typedef {{key: string, value: Uint8Array}} Row */

const DECIMAL = /^-?[0-9]+(\.[0-9]+)?$/;

const encoder = new TextEncoder();

export class Tables {
  /** @type {Map<string, {rows: Row[], isNumeric: boolean}>} */
  #tables = new Map();
  /** @type {Map<string, Map<string, string>>} */
  #secrets = new Map();
  /** @type {{code: string, detail: string} | undefined} */
  #denial;

  /** @param {Record<string, TestLookup>} lookups */
  constructor(lookups) {
    for (const [name, lookup] of Object.entries(lookups)) {
      const fields = Object.keys(lookup ?? {}).join();
      if (fields !== 'rows' && fields !== 'secrets') {
        throw new TypeError(`the lookup "${name}" must have either \`rows\` or \`secrets\``);
      }

      if ('rows' in lookup) this.#tables.set(name, sortedTable(lookup.rows));
      else this.#secrets.set(name, new Map(Object.entries(lookup.secrets)));
    }
  }

  /**
   * Returns and forgets the first denial. In the broker it ends the call, so it counts even if the
   * plugin caught the error.
   */
  takeDenial() {
    const denial = this.#denial;
    this.#denial = undefined;
    return denial;
  }

  /**
   * @param {string} name
   * @param {string} key
   */
  get(name, key) {
    return this.#table(name).rows.find((row) => row.key === key)?.value ?? null;
  }

  /**
   * @param {string} name
   * @param {string} key
   */
  floor(name, key) {
    const { rows, isNumeric } = this.#table(name);
    if (isNumeric && !DECIMAL.test(key)) return null;

    const compare = isNumeric ? compareDecimals : compareBytes;
    return rows.findLast((row) => compare(row.key, key) <= 0)?.value ?? null;
  }

  /**
   * @param {string} name
   * @param {string} key
   * @param {Uint8Array} data
   */
  hmac(name, key, data) {
    if (this.#tables.has(name)) this.#deny(`the lookup "${name}" is a table, and has no secrets`);
    const secrets = this.#secrets.get(name) ?? this.#denyUnpinned(name);
    const secret = secrets.get(key) ?? this.#deny(`the lookup "${name}" has no secret "${key}"`);

    // A Buffer would have methods that the engine's bytes lack.
    return new Uint8Array(createHmac('sha256', secret).update(data).digest());
  }

  /** @param {string} name */
  #table(name) {
    if (this.#secrets.has(name)) this.#deny(`the lookup "${name}" is secret: only hmac can use it`);
    return this.#tables.get(name) ?? this.#denyUnpinned(name);
  }

  /**
   * @param {string} name
   * @returns {never}
   */
  #denyUnpinned(name) {
    this.#deny(`the lookup "${name}" is not pinned: add it to the test's \`lookups\``);
  }

  /**
   * @param {string} detail
   * @returns {never}
   */
  #deny(detail) {
    this.#denial ??= { code: 'plugin_denied', detail };
    throw Object.assign(new Error(detail), { name: 'Reject', code: 'plugin_denied' });
  }
}

/** @param {Record<string, unknown>} values */
function sortedTable(values) {
  const rows = Object.entries(values).map(([key, value]) => ({
    key,
    value: encoder.encode(JSON.stringify(value)),
  }));

  // Sorting is stable, so keys with the same value, such as 7 and 007, stay in byte order.
  rows.sort((left, right) => compareBytes(left.key, right.key));
  const isNumeric = rows.every(({ key }) => DECIMAL.test(key));
  if (isNumeric) rows.sort((left, right) => compareDecimals(left.key, right.key));
  return { rows, isNumeric };
}

/**
 * @param {string} left
 * @param {string} right
 */
const compareBytes = (left, right) => Buffer.compare(Buffer.from(left), Buffer.from(right));

/**
 * Compares decimal numbers exactly, however many digits they have.
 * @param {string} left
 * @param {string} right
 */
function compareDecimals(left, right) {
  const decimals = Math.max(left.length, right.length);
  return Math.sign(Number(scaled(left, decimals) - scaled(right, decimals)));
}

/**
 * @param {string} decimal
 * @param {number} decimals
 */
function scaled(decimal, decimals) {
  const [whole, fraction = ''] = decimal.split('.');
  return BigInt(whole + fraction.padEnd(decimals, '0'));
}
