// Converts a plugin's results to the WIT types. A value of the wrong type must throw here, since it
// would crash the engine later.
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
 * @param {string} label
 */
function checkArray(value, label) {
  if (Array.isArray(value)) return value;
  throw new TypeError(`${label} must be an array, not of type ${typeof value}`);
}

/** @param {unknown} value */
const typeName = (value) => Object.prototype.toString.call(value).slice('[object '.length, -1);

/**
 * Throws unless `value` is an object whose fields are all in `names`. Otherwise a misspelled field,
 * or data outside of `data`, would silently leave the event unchanged.
 * @template T
 * @param {T} value
 * @param {string[]} names
 * @param {string} label
 */
export function fields(value, names, label) {
  const expected = `${label} must be an object with any of ${names.join(', ')}`;
  if (typeName(value) !== 'Object') {
    const found = typeof value === 'object' ? `of type ${typeName(value)}` : String(value);
    throw new TypeError(`${expected}, but is ${found}`);
  }
  const unknown = Object.keys(/** @type {object} */ (value)).find((name) => !names.includes(name));
  if (unknown !== undefined) throw new TypeError(`${expected}, but has ${unknown}`);
  return value;
}

/** @param {string[]} names */
export const destinations = (names) => checkArray(names, 'the destinations').map(wellFormed);

/**
 * Converts the result of a transform or a stateful plugin to WIT `output` records.
 * @param {Output[]} results
 * @param {MediaType} mediaType The input event's `datacontenttype`.
 */
export function outputs(results, mediaType) {
  const names = ['data', 'attributes', 'to', 'delayMs'];
  const checked = checkArray(results, 'the outputs').map((it) => fields(it, names, 'an output'));
  return checked.map(({ to, delayMs, ...result }) => ({
    to: destinations(to ?? []),
    delayMs: delayMs == null ? null : toDelay(delayMs),
    ...change(result, mediaType),
  }));
}

/** @param {number} ms */
function toDelay(ms) {
  const rounded = Math.ceil(Number(ms));
  if (Number.isSafeInteger(rounded) && rounded >= 0) return BigInt(rounded);
  throw new RangeError(`delayMs must be a number from 0 on, but is ${ms}`);
}

/**
 * Converts new data and attributes to a WIT `change`. Bytes are sent as they are, and a string is
 * sent as text if the media type is not JSON. Any other data is encoded as JSON, and an inherited
 * media type that is not JSON then becomes `application/json`.
 * @param {Change} result
 * @param {MediaType} mediaType The input event's `datacontenttype`.
 */
export function change({ data, attributes }, mediaType) {
  if (['Promise', 'Map', 'Set'].includes(typeName(data))) {
    throw new TypeError(`data must have a JSON form, but is of type ${typeName(data)}`);
  }
  if (typeName(attributes ?? {}) !== 'Object') throw new TypeError('attributes must be an object');
  const edits = Object.entries(attributes ?? {}).map(toAttributeEdit);
  if (data === undefined) return { payload: { tag: 'same' }, attributes: edits };
  const typeEdit = edits.find(({ name }) => name === 'datacontenttype');
  const type = typeEdit ? typeEdit.value : mediaType;
  const isJson = type == null || /^[^;]*[/+]json\s*(;|$)/i.test(type);
  let val = typeof data === 'string' && !isJson ? encoder.encode(data) : asBytes(data);
  if (!val) {
    val = written(data);
    if (!isJson && !typeEdit) edits.push({ name: 'datacontenttype', value: 'application/json' });
  }
  return { payload: { tag: 'replaced', val }, attributes: edits };
}

/** @param {unknown} data */
function asBytes(data) {
  if (data instanceof ArrayBuffer) return new Uint8Array(data);
  return data instanceof Uint8Array ? data : undefined;
}

/** @param {[string, unknown]} entry */
function toAttributeEdit([key, value]) {
  const name = wellFormed(key);
  if (value == null) return { name, value: null };
  if (value instanceof Date) return { name, value: value.toISOString() };
  if (typeof value !== 'object' && typeof value !== 'function') {
    return { name, value: wellFormed(value) };
  }
  throw new TypeError(`the attribute ${name} must be a string, number, boolean, Date or null`);
}
