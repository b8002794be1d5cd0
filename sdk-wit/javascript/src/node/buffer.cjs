// `node:buffer`: the package `buffer`, with the encoding base64url that it lacks.
/** @type {any} */
const buffer = require('buffer/');

const Bytes = buffer.Buffer;
const { from, byteLength, isEncoding } = Bytes;
const { toString, write } = Bytes.prototype;

/** @param {unknown} encoding */
const isBase64Url = (encoding) => typeof encoding === 'string' && /^base64url$/i.test(encoding);

/**
 * The package's base64 reads both alphabets.
 * @param {unknown} encoding
 */
const forReading = (encoding) => (isBase64Url(encoding) ? 'base64' : encoding);

/** @type {(value: unknown, encoding: unknown, length: unknown) => unknown} */
Bytes.from = (value, encoding, length) => from(value, forReading(encoding), length);

/** @type {(value: unknown, encoding: unknown) => number} */
Bytes.byteLength = (value, encoding) => byteLength(value, forReading(encoding));

/** @param {unknown} encoding */
Bytes.isEncoding = (encoding) => isEncoding(forReading(encoding));

/** @type {(text: string, ...options: unknown[]) => number} */
Bytes.prototype.write = function (text, ...options) {
  return write.call(this, text, ...options.map(forReading));
};

/** @type {(encoding?: string, start?: number, end?: number) => string} */
Bytes.prototype.toString = function (encoding, start, end) {
  const text = toString.call(this, forReading(encoding), start, end);
  if (!isBase64Url(encoding)) return text;
  return text.replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '');
};

// Packages recognize a buffer by the name of its class, which the bundler changes.
Object.defineProperty(Bytes, 'name', { value: 'Buffer' });

const constants = { MAX_LENGTH: buffer.kMaxLength, MAX_STRING_LENGTH: 2 ** 30 - 1 };
module.exports = Object.assign(buffer, { atob, btoa, constants });
