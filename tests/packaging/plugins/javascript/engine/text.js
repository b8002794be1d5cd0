// Samples of the text functions, which must give the same results in the engine as in Node.js.
import { attempt, combinations } from './samples.js';

const TEXTS = ['', 'hi', 'é€😀!', '\ufeffmark', 'lone \ud800 and \udc00', 'a\ud83d'];

const BYTES = [
  [],
  [104, 0, 105],
  [0xef, 0xbb, 0xbf, 0xef, 0xbb, 0xbf, 104],
  [0xc3, 0xa9, 0xe2, 0x82, 0xac, 0xf0, 0x9f, 0x98, 0x80],
  // Truncated, overlong, a surrogate, and beyond U+10FFFF.
  [0xf0, 0x9f, 0x98, 104, 0xe2, 0x82],
  [0xc0, 0x80, 0xe0, 0x80, 0x80],
  [0xed, 0xa0, 0x80, 0xff],
  [0xf4, 0x90, 0x80, 0x80],
];

const UTF_16_BYTES = [
  [0xff, 0xfe, 104, 0, 0x3d, 0xd8, 0x00, 0xde],
  [0xfe, 0xff, 0, 104, 0xd8, 0x3d, 0xde, 0x00],
  [0x3d, 0xd8, 104, 0, 0x00, 0xde, 105],
];

/**
 * Decodes bytes one at a time, and then shows that the decoder starts afresh.
 * @param {InstanceType<typeof TextDecoder>} decoder
 * @param {number[]} bytes
 */
function stream(decoder, bytes) {
  const chunks = bytes.map((byte) => decoder.decode(Uint8Array.of(byte), { stream: true }));
  return [chunks, decoder.decode(), decoder.decode(Uint8Array.from(bytes))];
}

/**
 * @param {string} label
 * @param {number[][]} inputs
 */
function decodings(label, inputs) {
  return combinations({ fatal: [true], ignoreBOM: [true] }).flatMap((options) =>
    inputs.map((bytes) => [
      attempt(() => new TextDecoder(label, options).decode(Uint8Array.from(bytes))),
      attempt(() => stream(new TextDecoder(label, options), bytes)),
    ]),
  );
}

/** @type {Record<string, () => unknown>} */
export const TEXT_SAMPLES = {
  encode: () =>
    [...TEXTS, undefined, null, 12].map((text) => [
      ...new TextEncoder().encode(/** @type {any} */ (text)),
    ]),

  encodeInto: () =>
    TEXTS.flatMap((text) =>
      [0, 1, 2, 4, 5, 8, 9, 10, 30].map((size) => {
        const destination = new Uint8Array(size + 1);
        return [new TextEncoder().encodeInto(text, destination.subarray(1)), [...destination]];
      }),
    ),

  'decode UTF-8': () => decodings('utf-8', BYTES),
  'decode UTF-16LE': () => decodings('utf-16le', UTF_16_BYTES),
  'decode UTF-16BE': () => decodings('utf-16be', UTF_16_BYTES),
  'decode Latin-1': () => new TextDecoder('latin1').decode(Uint8Array.of(104, 0xe9, 0xff)),

  'decode views': () => {
    const { buffer } = new TextEncoder().encode('abcdefgh');
    const views = [new DataView(buffer, 1, 2), new Uint16Array(buffer, 2, 2)];
    return [buffer, ...views, 'text', 5].map((input) =>
      attempt(() => new TextDecoder().decode(/** @type {any} */ (input))),
    );
  },

  properties: () =>
    [' UTF8 ', 'utf-16', 'ascii', 'unknown'].map((label) =>
      attempt(() => {
        const decoder = new TextDecoder(label, { fatal: true });
        return [decoder.encoding, decoder.fatal, decoder.ignoreBOM, new TextEncoder().encoding];
      }),
    ),
};
