// Keeps the digits of numbers that a plugin reads from JSON and writes back unchanged.
// `native/src/digits.rs` does the work. Node.js lacks it, so tests there get rounded numbers.

/**
 * @typedef {object} NativeJson The functions of `native.wit` for JSON.
 * @property {(bytes: Uint8Array, event: number) => string | null} decodeJson
 * @property {(text: string, event: number) => Uint8Array} encodeJson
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
 * Encodes the result of `JSON.stringify`, with the digits that its numbers were read with.
 * @param {string} text
 */
export const encodeJson = (text) => native?.encodeJson(text, eventNumber) ?? encoder.encode(text);

/**
 * Like `String`, but an integer beyond 2^53 gets the digits that it was read with.
 * @param {number} value
 */
export function numberText(value) {
  const isLong = Number.isInteger(value) && !Number.isSafeInteger(value);
  return isLong ? decoder.decode(encodeJson(String(value))) : String(value);
}
