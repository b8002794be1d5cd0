// Edits the top-level sections of a WebAssembly component.

/** The magic number, the version and the layer. */
const HEADER_BYTES = 8;
const CUSTOM_SECTION = 0;
const COMPONENT_SECTION = 4;

/** @typedef {{id: number, content: Buffer}} Section */

/**
 * Replaces the traps that componentize-qjs puts behind `native.wit` with its implementation.
 * Their component already has a memory, so an instance takes no further slot in the broker.
 * @param {Buffer} component
 * @param {Buffer} native
 */
export function linkNative(component, native) {
  const sections = readSections(component);

  // The first nested component is the engine.
  const nested = sections.filter(({ id }) => id === COMPONENT_SECTION);
  if (nested.length !== 2 || !nested[1].content.includes('decode-json')) {
    throw new Error('this version of componentize-qjs does not suit the SDK; run `npm install`');
  }
  nested[1].content = native;

  return Buffer.concat([component.subarray(0, HEADER_BYTES), ...sections.map(encodeSection)]);
}

/**
 * @param {Buffer} component
 * @param {string} name
 * @param {string} text
 */
export function appendCustomSection(component, name, text) {
  const content = Buffer.concat([withLength(Buffer.from(name)), Buffer.from(text)]);
  return Buffer.concat([component, encodeSection({ id: CUSTOM_SECTION, content })]);
}

/**
 * @param {Buffer} component
 * @returns {Section[]}
 */
export function readSections(component) {
  const sections = [];
  let offset = HEADER_BYTES;
  while (offset < component.length) {
    const id = component[offset++];

    let length = 0;
    for (let shift = 0, hasMore = true; hasMore; shift += 7) {
      length += (component[offset] & 0x7f) * 2 ** shift;
      hasMore = component[offset++] >= 0x80;
    }

    sections.push({ id, content: component.subarray(offset, offset + length) });
    offset += length;
  }
  return sections;
}

/** @param {Section} section */
const encodeSection = ({ id, content }) => Buffer.concat([Buffer.of(id), withLength(content)]);

/**
 * Prefixes bytes with their length in LEB128.
 * @param {Buffer} bytes
 */
function withLength(bytes) {
  const prefix = [];
  let rest = bytes.length;
  for (; rest >= 0x80; rest >>>= 7) prefix.push((rest & 0x7f) | 0x80);
  return Buffer.concat([Buffer.of(...prefix, rest), bytes]);
}
