// Keeps the digits of numbers that a plugin reads from JSON and writes back unchanged.
// `native/src/digits.rs` does the work. Node.js lacks it, so tests there get rounded numbers.

/**
 * @typedef {object} NativeJson The functions of `native.wit` for JSON.
 * @property {(bytes: Uint8Array, event: number) => string | null} decodeJson
 * @property {(text: string, event: number, hasInfinities: boolean) => Uint8Array?} encodeJson
 * @property {() => void} forgetJson
 */

const BYTE_ORDER_MARK = '\ufeff';

const encoder = new TextEncoder();
const decoder = new TextDecoder();

/** @type {NativeJson | undefined} */
let native;
let eventNumber = 0;

/** @param {NativeJson} functions */
export function useNativeJson({ decodeJson, encodeJson, forgetJson }) {
  native = { decodeJson, encodeJson, forgetJson };
}

/** The numbers that are read from now on, until the first event, keep their digits for good. */
export function beginConfiguration() {
  eventNumber = 0;
  native?.forgetJson();
}

/** Lets the previous event's numbers be forgotten. */
export function beginEvent() {
  eventNumber++;
}

/**
 * Decodes JSON, and remembers its digits. Returns nothing for invalid UTF-8, and in Node.js.
 * @param {Uint8Array} bytes
 */
export function decodeJson(bytes) {
  const text = native?.decodeJson(bytes, eventNumber);
  return bytes[0] === 0xef && text?.startsWith(BYTE_ORDER_MARK) ? text.slice(1) : text;
}

/**
 * Encodes a value as JSON, with the digits that its numbers were read with.
 * @param {unknown} value
 */
export function encodeJson(value) {
  const text = JSON.stringify(value) ?? '';
  if (!native) return encoder.encode(text);

  const bytes = native.encodeJson(text, eventNumber, false);
  if (bytes) return bytes;

  // A replacer is slow, so it runs only after a number such as 1e400 was read.
  const withInfinities = JSON.stringify(value, keepInfinity) ?? '';
  return /** @type {Uint8Array} */ (native.encodeJson(withInfinities, eventNumber, true));
}

/**
 * @param {string} _key
 * @param {unknown} value
 */
function keepInfinity(_key, value) {
  if (value !== Infinity && value !== -Infinity) return value;
  return /** @type {any} */ (JSON).rawJSON(value > 0 ? '1e999' : '-1e999');
}

/**
 * Like `String`, but an integer beyond 2^53 gets the digits that it was read with.
 * @param {number} value
 */
export function numberText(value) {
  const isLong = Number.isInteger(value) && !Number.isSafeInteger(value);
  return isLong ? decoder.decode(encodeJson(value)) : String(value);
}
