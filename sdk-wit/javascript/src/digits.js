// Keeps the digits of numbers that a plugin reads from JSON and writes back unchanged.
// `native/src/digits.rs` does the work. Node.js lacks it, so tests there get rounded numbers.

/**
 * @typedef {object} NativeJson The functions of `native.wit` for JSON.
 * @property {(bytes: Uint8Array, event: number) => string | null} decodeJson
 * @property {(text: string, event: number) => Uint8Array?} encodeJson
 * @property {(text: string, event: number, hasInfinities: boolean, path: string) => Uint8Array?}
 *   encodeJsonAt
 * @property {() => void} forgetJson
 */

const BYTE_ORDER_MARK = '\ufeff';

const encoder = new TextEncoder();
const decoder = new TextDecoder();

/** @type {NativeJson | undefined} */
let native;
let eventNumber = 0;

/** @param {NativeJson} functions */
export function useNativeJson({ decodeJson, encodeJson, encodeJsonAt, forgetJson }) {
  native = { decodeJson, encodeJson, encodeJsonAt, forgetJson };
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

export const currentEvent = () => eventNumber;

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
 * @param {string} [path] Where the value will stand in a document, as a JSON array.
 */
export function encodeJson(value, path) {
  const text = JSON.stringify(value) ?? '';
  if (!native) return encoder.encode(text);

  const bytes =
    path === undefined
      ? native.encodeJson(text, eventNumber)
      : native.encodeJsonAt(text, eventNumber, false, path);
  if (bytes) return bytes;

  // A replacer is slow, so it runs only after a number such as 1e400 was read.
  const withInfinities = JSON.stringify(value, keepInfinity) ?? '';
  const restored = native.encodeJsonAt(withInfinities, eventNumber, true, path ?? '[]');
  return /** @type {Uint8Array} */ (restored);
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
