// Converts a plugin's results to the types of the contract. A value of the wrong type must throw
// here, since it would crash the engine later.
/// <reference lib="es2024.string" />
import { written } from './json.js';

/** @import { Change, Output } from './index.js' */
/** @typedef {string | null | undefined} MediaType */

const encoder = new TextEncoder();

/** @param {unknown} value */
export const wellFormed = (value) => String(value).toWellFormed();

/**
 * @template T
 * @param {T[]} value
 * @param {string} what
 */
function list(value, what) {
  if (Array.isArray(value)) return value;
  throw new TypeError(`${what} must be an array, not of type ${typeof value}`);
}

/** @param {unknown} value */
const kindOf = (value) => Object.prototype.toString.call(value).slice('[object '.length, -1);

/**
 * Throws unless `value` is an object with no other fields than `names`. A misspelled field, or data
 * outside of `data`, would otherwise leave the event unchanged.
 * @template T
 * @param {T} value
 * @param {string[]} names
 * @param {string} what
 */
export function fields(value, names, what) {
  const expected = `${what} must be an object with any of ${names.join(', ')}`;
  if (kindOf(value) !== 'Object') {
    const found = typeof value === 'object' ? `of type ${kindOf(value)}` : String(value);
    throw new TypeError(`${expected}, but is ${found}`);
  }
  const unknown = Object.keys(/** @type {object} */ (value)).find((name) => !names.includes(name));
  if (unknown !== undefined) throw new TypeError(`${expected}, but has ${unknown}`);
  return value;
}

/** @param {string[]} names */
export const destinations = (names) => list(names, 'the destinations').map(wellFormed);

/**
 * @param {Output[]} all
 * @param {MediaType} mediaType That of the event.
 */
export function outputs(all, mediaType) {
  const names = ['data', 'attributes', 'to', 'delayMs'];
  const checked = list(all, 'the outputs').map((it) => fields(it, names, 'an output'));
  return checked.map(({ to, delayMs, ...changed }) => ({
    to: destinations(to ?? []),
    delayMs: delayMs == null ? null : delay(delayMs),
    ...change(changed, mediaType),
  }));
}

/** @param {number} ms */
function delay(ms) {
  const whole = Math.ceil(Number(ms));
  if (Number.isSafeInteger(whole) && whole >= 0) return BigInt(whole);
  throw new RangeError(`delayMs must be a number from 0 on, but is ${ms}`);
}

/**
 * @param {Change} changed
 * @param {MediaType} mediaType That of the event.
 */
export function change({ data, attributes }, mediaType) {
  if (['Promise', 'Map', 'Set'].includes(kindOf(data))) {
    throw new TypeError(`data must have a JSON form, but is of type ${kindOf(data)}`);
  }
  if (kindOf(attributes ?? {}) !== 'Object') throw new TypeError('attributes must be an object');
  const edits = Object.entries(attributes ?? {}).map(edit);
  if (data === undefined) return { payload: { tag: 'same' }, attributes: edits };
  const chosen = edits.find(({ name }) => name === 'datacontenttype');
  const type = chosen ? chosen.value : mediaType;
  const isJson = type == null || /^[^;]*[/+]json\s*(;|$)/i.test(type);
  let val = typeof data === 'string' && !isJson ? encoder.encode(data) : bytesOf(data);
  if (!val) {
    val = written(data);
    if (!isJson && !chosen) edits.push({ name: 'datacontenttype', value: 'application/json' });
  }
  return { payload: { tag: 'replaced', val }, attributes: edits };
}

/** @param {unknown} data */
function bytesOf(data) {
  if (data instanceof ArrayBuffer) return new Uint8Array(data);
  return data instanceof Uint8Array ? data : undefined;
}

/** @param {[string, unknown]} entry */
function edit([key, value]) {
  const name = wellFormed(key);
  if (value == null) return { name, value: null };
  if (value instanceof Date) return { name, value: value.toISOString() };
  if (typeof value !== 'object' && typeof value !== 'function') {
    return { name, value: wellFormed(value) };
  }
  throw new TypeError(`the attribute ${name} must be a string, number, boolean, Date or null`);
}
