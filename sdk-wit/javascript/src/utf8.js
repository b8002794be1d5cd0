// Converts between text and UTF-8. Native code does it, except while the build loads the plugin's
// modules: imports cannot be called then.

/**
 * @typedef {object} Codec
 * @property {(bytes: Uint8Array, isFatal: boolean) => string | null} decode
 * @property {(text: string) => Uint8Array} encode The text must be well formed.
 */

/** The first two bytes of the longer sequences, without overlong forms and surrogates. */
const START_OF_THREE = '(?:\xe0[\xa0-\xbf]|\xed[\x80-\x9f]|[\xe1-\xec\xee\xef][\x80-\xbf])';
const START_OF_FOUR = '(?:\xf0[\x90-\xbf]|\xf4[\x80-\x8f]|[\xf1-\xf3][\x80-\xbf])';
const TAIL = '[\x80-\xbf]';

/** Captures a valid sequence, or matches the bytes that one U+FFFD replaces. */
const SEQUENCE = new RegExp(
  `([\xc2-\xdf]${TAIL}|${START_OF_THREE}${TAIL}|${START_OF_FOUR}${TAIL}{2})` +
    `|${START_OF_THREE}|${START_OF_FOUR}${TAIL}?|[\x80-\xff]`,
  'g',
);

/** The engine has these functions of newer JavaScript. */
const Bytes = /** @type {any} */ (Uint8Array);

/**
 * Returns a string with one character for each byte.
 * @param {Uint8Array} bytes
 * @returns {string}
 */
export const toByteString = (bytes) => atob(Bytes.prototype.toBase64.call(bytes));

/** @type {Codec} */
export const utf8 = {
  decode(bytes, isFatal) {
    let isValid = true;
    const text = toByteString(bytes).replace(SEQUENCE, (_, valid) => {
      // `escape` turns the two bytes of é into `%C3%A9`.
      if (valid) return decodeURIComponent(escape(valid));
      isValid = false;
      return '\ufffd';
    });
    return isValid || !isFatal ? text : null;
  },

  encode: (text) => Bytes.fromBase64(btoa(unescape(encodeURIComponent(text)))),
};

/** @param {Codec} native */
export function useNativeCodec({ decode, encode }) {
  Object.assign(utf8, { decode, encode });
}
