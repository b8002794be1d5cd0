// Runs the path functions of `native.wasm` in Node.js, so that tests get the sandbox's results.
// Node.js cannot load a component, so this calls its core module by the canonical ABI.
import { readFileSync } from 'node:fs';
import { readSections } from './link.js';

/** @typedef {Uint8Array | string | number} Argument */

const CORE_MODULE_SECTION = 1;
const INTERFACE = 'local:init/module-loader';

/** In an `option`, the payload follows the aligned tag. */
const PAYLOAD_OFFSET = 4;

const encoder = new TextEncoder();
const decoder = new TextDecoder();

/** @type {any} */
let core;

function instantiate() {
  const sections = readSections(readFileSync(new URL('native.wasm', import.meta.url)));
  const [{ content }] = sections.filter(({ id }) => id === CORE_MODULE_SECTION);
  return new WebAssembly.Instance(new WebAssembly.Module(new Uint8Array(content))).exports;
}

/**
 * Copies bytes or text into the module's memory, which the called function then owns.
 * @param {Argument} argument
 * @returns {number[]}
 */
function lower(argument) {
  if (typeof argument === 'number') return [argument];

  const bytes = typeof argument === 'string' ? encoder.encode(argument) : argument;
  const address = core.cabi_realloc(0, 0, 1, bytes.length);
  new Uint8Array(core.memory.buffer).set(bytes, address);
  return [address, bytes.length];
}

/**
 * @template Result
 * @param {string} name
 * @param {Argument[]} args
 * @param {(returned: number) => Result} lift Copies the result before it is freed.
 */
function call(name, args, lift) {
  core ??= instantiate();
  const returned = core[`${INTERFACE}#${name}`](...args.flatMap(lower));

  const result = lift(returned);
  core[`cabi_post_${INTERFACE}#${name}`]?.(returned);
  return result;
}

/** @param {number} address */
function liftBytes(address) {
  const [start, length] = new Uint32Array(core.memory.buffer, address, 2);
  return new Uint8Array(core.memory.buffer, start, length).slice();
}

/** @param {number} address */
function liftOptionalBytes(address) {
  const isPresent = new Uint8Array(core.memory.buffer)[address] === 1;
  return isPresent ? liftBytes(address + PAYLOAD_OFFSET) : null;
}

/** @type {import('./document.js').NativePaths} */
export const nativePaths = {
  isJson: (...args) => call('is-json', args, Boolean),
  getPath(...args) {
    const bytes = call('get-path', args, liftOptionalBytes);
    return bytes && decoder.decode(bytes);
  },
  peekPath: (...args) => call('peek-path', args, Number),
  setPath: (...args) => call('set-path', args, liftOptionalBytes),
  removePath: (...args) => call('remove-path', args, liftBytes),
};
