// Implements `Math.random` and `crypto` with numbers that the broker derives from the event. A
// generator inside the instance would make results depend on earlier events.
import { getInsecureRandomBytes, getInsecureRandomU64 } from 'wasi:random/insecure@0.2.0';

Math.random = () => Number(getInsecureRandomU64() >> 11n) / 2 ** 53;

/**
 * @template {ArrayBufferView} T
 * @param {T} array
 */
function getRandomValues(array) {
  const bytes = new Uint8Array(array.buffer, array.byteOffset, array.byteLength);
  bytes.set(getInsecureRandomBytes(BigInt(bytes.length)));
  return array;
}

function randomUUID() {
  const bytes = getInsecureRandomBytes(16n);
  // Version 4 and variant 1 of RFC 9562.
  bytes[6] = (bytes[6] & 0x0f) | 0x40;
  bytes[8] = (bytes[8] & 0x3f) | 0x80;
  return bytes.toHex().replace(/(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-');
}

Object.assign(globalThis, { crypto: { getRandomValues, randomUUID } });
