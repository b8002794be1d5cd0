// Converts a plugin's results to the WIT types. A value of the wrong type must throw here, since it
// would crash the engine later.
import { numberText } from './digits.js';
import { Document } from './document.js';
import { written } from './json.js';

/** @import { Change, Output } from './index.js' */
/** @typedef {string | null | undefined} MediaType */

const encoder = new TextEncoder();

const JSON_TYPE = /^[^;]*[/+]json\s*(;|$)/i;
const OUTPUT_FIELDS = ['data', 'attributes', 'to', 'delayMs'];

/**
 * Shared by all records, to save allocations.
 * @type {readonly never[]}
 */
const NONE = Object.freeze([]);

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

/** @param {any} value */
function typeName(value) {
  // Most values are plain objects, and building a name costs much fuel.
  if (value?.constructor === Object && value[Symbol.toStringTag] === undefined) return 'Object';
  return Object.prototype.toString.call(value).slice('[object '.length, -1);
}

/**
 * Throws unless `value` is an object whose fields are all in `names`. Otherwise a misspelled field,
 * or data outside of `data`, would silently leave the event unchanged.
 * @template T
 * @param {T} value
 * @param {string[]} names
 * @param {string} label
 */
export function fields(value, names, label) {
  if (typeName(value) !== 'Object') {
    const found = typeof value === 'object' ? `of type ${typeName(value)}` : String(value);
    throw fieldsError(names, label, `is ${found}`);
  }
  for (const name in value) {
    // The first name is the usual one, and comparing it saves a call.
    if (name === names[0] || names.includes(name)) continue;
    if (Object.hasOwn(/** @type {object} */ (value), name)) {
      throw fieldsError(names, label, `has ${name}`);
    }
  }
  return value;
}

/**
 * @param {string[]} names
 * @param {string} label
 * @param {string} fault
 */
const fieldsError = (names, label, fault) =>
  new TypeError(`${label} must be an object with any of ${names.join(', ')}, but ${fault}`);

/** @param {string[]} names */
export const destinations = (names) => checkArray(names, 'the destinations').map(wellFormed);

/**
 * Converts the result of a transform or a stateful plugin to WIT `output` records.
 * @param {Output[]} results
 * @param {MediaType} mediaType The input event's `datacontenttype`.
 */
export function outputs(results, mediaType) {
  checkArray(results, 'the outputs');

  // Iterators, callbacks and spreads would each cost the engine more than the work itself.
  const records = [];
  for (let index = 0; index < results.length; index++) {
    const result = results[index];
    records[index] = documentRecord(result, mediaType) ?? outputRecord(result, mediaType);
  }
  return records;
}

/**
 * Converts the usual result of an edit, `{ data: document }`, for which the general checks would
 * cost as much as the edit. Returns nothing for other results.
 * @param {any} result
 * @param {MediaType} mediaType
 */
function documentRecord(result, mediaType) {
  if (result?.constructor !== Object || !(result.data instanceof Document)) return undefined;
  if (mediaType != null && mediaType !== 'application/json') return undefined;
  if (Object.keys(result).length !== 1) return undefined;

  const payload = { tag: 'replaced', val: Document.bytesOf(result.data) };
  return { to: NONE, delayMs: null, payload, attributes: NONE };
}

/**
 * @param {Output} result
 * @param {MediaType} mediaType
 */
function outputRecord(result, mediaType) {
  fields(result, OUTPUT_FIELDS, 'an output');
  const to = result.to == null ? NONE : destinations(result.to);
  const delayMs = result.delayMs == null ? null : toDelay(result.delayMs);
  const { payload, attributes } = change(result, mediaType);
  return { to, delayMs, payload, attributes };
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
  const isDocument = data instanceof Document;
  const dataType = data === undefined || isDocument ? 'Object' : typeName(data);
  if (dataType === 'Promise' || dataType === 'Map' || dataType === 'Set') {
    throw new TypeError(`data must have a JSON form, but is of type ${dataType}`);
  }

  const edits = attributes == null ? [] : toAttributeEdits(attributes);
  if (data === undefined) return { payload: { tag: 'same' }, attributes: edits };

  const typeEdit = attributes && edits.find(({ name }) => name === 'datacontenttype');
  const type = typeEdit ? typeEdit.value : mediaType;
  const isJson = type == null || type === 'application/json' || JSON_TYPE.test(type);

  let val;
  if (typeof data === 'string' && !isJson) val = encoder.encode(data);
  else if (dataType !== 'Object') val = asBytes(data);
  if (!val) {
    val = isDocument ? Document.bytesOf(data) : written(data);
    if (!isJson && !typeEdit) edits.push({ name: 'datacontenttype', value: 'application/json' });
  }
  return { payload: { tag: 'replaced', val }, attributes: edits };
}

/** @param {unknown} data */
function asBytes(data) {
  if (data instanceof ArrayBuffer) return new Uint8Array(data);
  return data instanceof Uint8Array ? data : undefined;
}

/** @param {object} attributes */
function toAttributeEdits(attributes) {
  if (typeName(attributes) !== 'Object') throw new TypeError('attributes must be an object');
  return Object.entries(attributes).map(toAttributeEdit);
}

/** @param {[string, unknown]} entry */
function toAttributeEdit([key, value]) {
  const name = wellFormed(key);
  if (value == null) return { name, value: null };
  if (value instanceof Date) return { name, value: value.toISOString() };
  if (typeof value === 'number') return { name, value: numberText(value) };
  if (typeof value !== 'object' && typeof value !== 'function') {
    return { name, value: wellFormed(value) };
  }
  throw new TypeError(`the attribute ${name} must be a string, number, boolean, Date or null`);
}
