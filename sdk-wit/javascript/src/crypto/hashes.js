// The hash functions of @noble/hashes, by their names in Node.js and in Web Crypto.
import { md5, sha1 } from '@noble/hashes/legacy.js';
import { sha224, sha256, sha384, sha512 } from '@noble/hashes/sha2.js';

export { equalBytes as isSameBytes } from '@noble/curves/utils.js';

/** @type {Record<string, any>} */
const HASHES = { md5, sha1, sha224, sha256, sha384, sha512 };

/** @param {string} name Such as `sha256`, `SHA-256` or `RSA-SHA256`. */
export function hashNamed(name) {
  const plainName = name.toLowerCase().replace(/^rsa-/, '').replace(/^sha-/, 'sha');
  if (Object.hasOwn(HASHES, plainName)) return HASHES[plainName];

  const names = Object.keys(HASHES).join(', ');
  throw new Error(`plugins do not support the hash '${name}'; use ${names}`);
}
