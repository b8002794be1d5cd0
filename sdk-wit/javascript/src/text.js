// TextEncoder and TextDecoder for the engine of plugins, which has neither.
import { toByteString, utf8 } from './utf8.js';

/**
 * @typedef {object} Encoding
 * @property {string} name
 * @property {string[]} labels Its other names.
 * @property {(bytes: Uint8Array, isFatal: boolean) => string | null} decode
 * @property {(bytes: Uint8Array) => number} unfinished How many of the last bytes may still become
 *   a character.
 */

const NO_BYTES = new Uint8Array();
const BYTE_ORDER_MARK = 0xfeff;

/** The characters of the bytes 0x80 to 0x9f in windows-1252. */
const WINDOWS_1252 = '€\x81‚ƒ„…†‡ˆ‰Š‹Œ\x8dŽ\x8f\x90‘’“”•–—˜™š›œ\x9džŸ';

/** @type {Encoding[]} */
const ENCODINGS = [
  {
    name: 'utf-8',
    labels: ['utf8', 'unicode-1-1-utf-8', 'unicode11utf8', 'unicode20utf8', 'x-unicode20utf8'],
    decode: (bytes, isFatal) => utf8.decode(bytes, isFatal),
    unfinished: unfinishedUtf8,
  },
  {
    name: 'utf-16le',
    labels: ['utf-16', 'ucs-2', 'unicode'],
    decode: (bytes, isFatal) => decodeUtf16(bytes, isFatal, 1),
    unfinished: (bytes) => unfinishedUtf16(bytes, 1),
  },
  {
    name: 'utf-16be',
    labels: [],
    decode: (bytes, isFatal) => decodeUtf16(bytes, isFatal, 0),
    unfinished: (bytes) => unfinishedUtf16(bytes, 0),
  },
  {
    name: 'windows-1252',
    labels: ['ascii', 'us-ascii', 'latin1', 'l1', 'iso-8859-1', 'iso8859-1', 'cp1252'],
    decode: (bytes) =>
      toByteString(bytes).replace(/[\x80-\x9f]/g, (byte) => WINDOWS_1252[byte.charCodeAt(0) - 128]),
    unfinished: () => 0,
  },
];

/** @param {Uint8Array} bytes */
function unfinishedUtf8(bytes) {
  for (let count = 1; count <= Math.min(3, bytes.length); count++) {
    const byte = bytes[bytes.length - count];
    if (byte >= 0x80 && byte < 0xc0) continue;
    if (byte < 0xc2 || byte > 0xf4) return 0;

    // The leading ones of the first byte give the length of its sequence.
    const isComplete = count >= Math.clz32(~byte << 24);
    // A valid beginning is replaced as a whole, an invalid one byte by byte.
    return !isComplete && utf8.decode(bytes.subarray(-count), false)?.length === 1 ? count : 0;
  }
  return 0;
}

/**
 * @param {Uint8Array} bytes
 * @param {number} highByte The position of the more significant byte in a code unit.
 */
function unfinishedUtf16(bytes, highByte) {
  const oddBytes = bytes.length % 2;
  const endsInHighSurrogate = (bytes[bytes.length - oddBytes - 2 + highByte] & 0xfc) === 0xd8;
  return endsInHighSurrogate ? oddBytes + 2 : oddBytes;
}

/**
 * @param {Uint8Array} bytes
 * @param {boolean} isFatal
 * @param {number} highByte The position of the more significant byte in a code unit.
 */
function decodeUtf16(bytes, isFatal, highByte) {
  const end = bytes.length - unfinishedUtf16(bytes, highByte);

  let text = '';
  for (let at = 0; at < end; at += 2) {
    text += String.fromCharCode((bytes[at + highByte] << 8) | bytes[at + 1 - highByte]);
  }
  if (end === bytes.length && text.isWellFormed()) return text;

  if (isFatal) return null;
  return text.toWellFormed() + (end < bytes.length ? '\ufffd' : '');
}

/** @param {unknown} input */
function toBytes(input) {
  if (input instanceof Uint8Array) return input;
  if (ArrayBuffer.isView(input)) {
    return new Uint8Array(input.buffer, input.byteOffset, input.byteLength);
  }
  if (input instanceof ArrayBuffer || input instanceof SharedArrayBuffer) {
    return new Uint8Array(input);
  }
  // Node.js refuses an array of bytes, but plugins may rely on it.
  if (Array.isArray(input)) return Uint8Array.from(input);
  throw withCode(new TypeError('decode needs an ArrayBuffer or a view'), 'ERR_INVALID_ARG_TYPE');
}

/**
 * @param {Error} error
 * @param {string} code The code of the same error in Node.js.
 */
const withCode = (error, code) => Object.assign(error, { code });

class Decoder {
  #encoding;
  #isFatal;
  #keepsMark;
  /** The beginning of a character that the next chunk of a stream completes. */
  #pending = NO_BYTES;
  #isAtStart = true;

  /** @param {{fatal?: boolean, ignoreBOM?: boolean} | null} [options] */
  constructor(label = 'utf-8', options = undefined) {
    const wanted = `${label}`.trim().toLowerCase();
    const encoding = ENCODINGS.find(({ name, labels }) => [name, ...labels].includes(wanted));
    if (!encoding) {
      const names = ENCODINGS.map(({ name }) => name).join(', ');
      const message = `plugins cannot decode "${label}"; they support ${names}`;
      throw withCode(new RangeError(message), 'ERR_ENCODING_NOT_SUPPORTED');
    }

    this.#encoding = encoding;
    this.#isFatal = Boolean(options?.fatal);
    this.#keepsMark = Boolean(options?.ignoreBOM);
  }

  get encoding() {
    return this.#encoding.name;
  }

  get fatal() {
    return this.#isFatal;
  }

  get ignoreBOM() {
    return this.#keepsMark;
  }

  get [Symbol.toStringTag]() {
    return 'TextDecoder';
  }

  /**
   * @param {unknown} input
   * @param {{stream?: boolean} | null} [options]
   */
  decode(input = NO_BYTES, options = undefined) {
    const isStream = Boolean(options?.stream);
    let bytes = toBytes(input);
    if (isStream || this.#pending !== NO_BYTES) bytes = this.#wholeCharacters(bytes, isStream);

    const text = this.#encoding.decode(bytes, this.#isFatal);
    const dropsMark = this.#isAtStart && !this.#keepsMark;
    this.#isAtStart = !isStream || (this.#isAtStart && text === '');
    if (text === null) {
      this.#pending = NO_BYTES;
      const error = new TypeError(`the data is not valid ${this.encoding}`);
      throw withCode(error, 'ERR_ENCODING_INVALID_ENCODED_DATA');
    }

    return dropsMark && text.charCodeAt(0) === BYTE_ORDER_MARK ? text.slice(1) : text;
  }

  /**
   * Continues the pending bytes with a chunk, and holds back an unfinished character.
   * @param {Uint8Array} chunk
   * @param {boolean} hasMoreChunks
   */
  #wholeCharacters(chunk, hasMoreChunks) {
    const bytes = new Uint8Array(this.#pending.length + chunk.length);
    bytes.set(this.#pending);
    bytes.set(chunk, this.#pending.length);

    const end = bytes.length - (hasMoreChunks ? this.#encoding.unfinished(bytes) : 0);
    this.#pending = end < bytes.length ? bytes.slice(end) : NO_BYTES;
    return bytes.subarray(0, end);
  }
}

class Encoder {
  get encoding() {
    return 'utf-8';
  }

  get [Symbol.toStringTag]() {
    return 'TextEncoder';
  }

  encode(text = '') {
    return utf8.encode(`${text}`.toWellFormed());
  }

  /**
   * @param {string} text
   * @param {Uint8Array} destination
   */
  encodeInto(text, destination) {
    if (typeof text !== 'string' || !(destination instanceof Uint8Array)) {
      const error = new TypeError('encodeInto needs a string and a Uint8Array');
      throw withCode(error, 'ERR_INVALID_ARG_TYPE');
    }

    // Each code unit takes at least a byte. One more keeps the last surrogate pair together.
    const bytes = this.encode(text.slice(0, destination.length + 1));
    if (bytes.length <= destination.length) {
      destination.set(bytes);
      return { read: text.length, written: bytes.length };
    }

    let written = destination.length;
    while ((bytes[written] & 0xc0) === 0x80) written--;
    const fitting = bytes.subarray(0, written);
    destination.set(fitting);
    return { read: utf8.decode(fitting, false)?.length, written };
  }
}

Object.assign(globalThis, { TextDecoder: Decoder, TextEncoder: Encoder });
