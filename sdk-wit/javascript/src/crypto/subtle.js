// `crypto.subtle`: digests, HMAC and the verification of signatures.
import { hmac } from '@noble/hashes/hmac.js';
import { hashNamed, isSameBytes } from './hashes.js';
import { PublicKey } from './public.js';

/** @typedef {Record<string, any>} Algorithm */

/**
 * The kind of public key that each algorithm takes.
 * @type {Record<string, string>}
 */
const KEY_KINDS = { 'RSASSA-PKCS1-v1_5': 'rsa', 'RSA-PSS': 'rsa', ECDSA: 'ec', Ed25519: 'ed25519' };

const UNSUPPORTED_METHODS =
  'decrypt deriveBits deriveKey encrypt exportKey generateKey unwrapKey wrapKey'.split(' ');

/** @param {string} what */
function unsupported(what) {
  const scope = 'crypto.subtle has digests, HMAC and the verification of signatures';
  return new DOMException(`plugins do not support ${what}; ${scope}`, 'NotSupportedError');
}

/** @type {(algorithm: string | Algorithm) => Algorithm} */
const toAlgorithm = (algorithm) =>
  typeof algorithm === 'string' ? { name: algorithm } : algorithm;

/** @param {unknown} data */
function toBytes(data) {
  if (data instanceof ArrayBuffer) return new Uint8Array(data);
  if (!ArrayBuffer.isView(data)) throw new TypeError('the data must be an ArrayBuffer or a view');
  return new Uint8Array(data.buffer, data.byteOffset, data.byteLength);
}

class CryptoKey {
  #material;

  /**
   * @param {any} material The bytes of a secret, or a `PublicKey`.
   * @param {Algorithm} algorithm
   * @param {boolean} extractable
   * @param {string[]} usages
   */
  constructor(material, algorithm, extractable, usages) {
    this.#material = material;
    this.type = material instanceof PublicKey ? 'public' : 'secret';
    this.algorithm = algorithm;
    this.extractable = extractable;
    this.usages = [...usages];
  }

  get [Symbol.toStringTag]() {
    return 'CryptoKey';
  }

  /**
   * @param {CryptoKey} key
   * @param {string} name The algorithm that is to use the key.
   * @param {string} usage
   */
  static materialOf(key, name, usage) {
    if (key.algorithm.name === name && key.usages.includes(usage)) return key.#material;
    throw new DOMException(`the key cannot ${usage} with ${name}`, 'InvalidAccessError');
  }
}

/** @type {(format: string, data: any) => Uint8Array} */
function readSecret(format, data) {
  let secret;
  if (format === 'raw') secret = Uint8Array.from(toBytes(data));
  if (format === 'jwk' && data.kty === 'oct') {
    secret = /** @type {any} */ (Uint8Array).fromBase64(data.k, { alphabet: 'base64url' });
  }
  if (!secret?.length) throw new DOMException('the data is not a key for HMAC', 'DataError');
  return secret;
}

/** @type {(format: string, data: any, algorithm: Algorithm) => PublicKey} */
function readPublicKey(format, data, { name, namedCurve }) {
  if (!Object.hasOwn(KEY_KINDS, name)) throw unsupported(`the algorithm ${name}`);
  if (format === 'pkcs8' || data.d) throw unsupported('private keys');
  if (format !== 'jwk' && format !== 'spki') throw unsupported(`${format} public keys`);

  const key = format === 'jwk' ? PublicKey.fromJwk(data) : PublicKey.fromDer(toBytes(data), format);
  const hasCurve = name !== 'ECDSA' || key.curveName === namedCurve;
  if (key.kind === KEY_KINDS[name] && hasCurve) return key;
  throw new DOMException(`the data is not a supported key for ${namedCurve ?? name}`, 'DataError');
}

/** @type {(key: CryptoKey, usage: string, data: unknown) => Uint8Array} */
const authenticate = (key, usage, data) =>
  hmac(hashNamed(key.algorithm.hash.name), CryptoKey.materialOf(key, 'HMAC', usage), toBytes(data));

/** @type {Record<string, (...values: any[]) => Promise<unknown>>} */
const subtle = {
  async digest(algorithm, data) {
    return hashNamed(toAlgorithm(algorithm).name)(toBytes(data)).buffer;
  },

  async importKey(format, data, requested, extractable, usages) {
    const algorithm = { ...toAlgorithm(requested) };
    if (algorithm.hash) algorithm.hash = toAlgorithm(algorithm.hash);

    if (algorithm.name === 'HMAC') {
      const secret = readSecret(format, data);
      algorithm.length = secret.length * 8;
      return new CryptoKey(secret, algorithm, extractable, usages);
    }

    const key = readPublicKey(format, data, algorithm);
    if (key.kind === 'rsa') algorithm.modulusLength = key.details.modulusLength;
    return new CryptoKey(key, algorithm, extractable, usages);
  },

  async sign(algorithm, key, data) {
    const { name } = toAlgorithm(algorithm);
    if (name !== 'HMAC') throw unsupported(`signing with ${name}`);
    return authenticate(key, 'sign', data).buffer;
  },

  async verify(algorithm, key, signature, data) {
    const { name, hash, saltLength } = toAlgorithm(algorithm);
    if (name === 'HMAC') return isSameBytes(authenticate(key, 'verify', data), toBytes(signature));

    const publicKey = CryptoKey.materialOf(key, name, 'verify');
    if (name === 'RSA-PSS' && !(saltLength >= 0)) throw new TypeError('RSA-PSS needs a saltLength');
    const hashAlgorithm = name === 'ECDSA' ? toAlgorithm(hash) : key.algorithm.hash;
    return publicKey.verify(toBytes(signature), toBytes(data), {
      hash: hashAlgorithm && hashNamed(hashAlgorithm.name),
      saltLength: name === 'RSA-PSS' ? saltLength : undefined,
    });
  },
};

for (const method of UNSUPPORTED_METHODS) {
  subtle[method] = () => Promise.reject(unsupported(`crypto.subtle.${method}`));
}

Object.assign(crypto, { subtle });
Object.assign(globalThis, { CryptoKey });
