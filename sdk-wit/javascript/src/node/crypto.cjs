// `node:crypto`: hashes, HMAC and the verification of signatures.
const { hmac } = require('@noble/hashes/hmac.js');
const { hashNamed, isSameBytes } = require('../crypto/hashes.js');
const { PublicKey } = require('../crypto/public.js');
const { moduleWith } = require('./unavailable.cjs');

/** @typedef {'secret' | 'public' | 'private'} KeyType */

const constants = { RSA_PKCS1_PADDING: 1, RSA_PKCS1_PSS_PADDING: 6, RSA_PSS_SALTLEN_DIGEST: -1 };

/** @type {(data: any, encoding?: any) => Buffer} */
function toBuffer(data, encoding) {
  if (ArrayBuffer.isView(data)) return Buffer.from(data.buffer, data.byteOffset, data.byteLength);
  if (data instanceof ArrayBuffer) return Buffer.from(data);
  if (typeof data === 'string') return Buffer.from(data, encoding);
  throw new TypeError(`the data must be a string or bytes, not of type ${typeof data}`);
}

class KeyObject {
  #material;

  /**
   * @param {KeyType} type
   * @param {any} material The bytes of a secret, or a `PublicKey`.
   */
  constructor(type, material) {
    this.type = type;
    this.#material = material;
    this.symmetricKeySize = type === 'secret' ? material.length : undefined;
    this.asymmetricKeyType = material?.kind;
    this.asymmetricKeyDetails = material?.details;
  }

  export() {
    if (this.type === 'secret') return Buffer.from(this.#material);
    throw new Error('plugins can export only secret keys');
  }

  /** @param {KeyObject} key */
  static publicKeyOf(key) {
    if (key.type === 'public') return key.#material;
    throw new TypeError(`plugins verify signatures with a public key, not a ${key.type} one`);
  }
}

/** @type {(key: unknown, encoding?: string) => KeyObject} */
const createSecretKey = (key, encoding) =>
  new KeyObject('secret', Buffer.from(toBuffer(key, encoding)));

/** @param {any} input */
function createPublicKey(input) {
  const { key = input, format, type } = input;
  if (key instanceof KeyObject) return key;
  if (format === 'jwk') return new KeyObject('public', PublicKey.fromJwk(key));
  if (format === 'der') return new KeyObject('public', PublicKey.fromDer(toBuffer(key), type));

  const pem = toBuffer(key).toString();
  if (pem.includes('PRIVATE KEY-----')) return createPrivateKey(pem);
  return new KeyObject('public', PublicKey.fromPem(pem));
}

/**
 * The key cannot sign. Packages take whatever this function refuses for an HMAC's secret.
 * @param {any} input
 */
function createPrivateKey(input) {
  const isText = input.format === undefined || input.format === 'pem';
  if (isText && !toBuffer(input.key ?? input).includes('PRIVATE KEY-----')) {
    throw new TypeError('the key is not a private key in PEM format');
  }
  return new KeyObject('private', undefined);
}

class Hash {
  #state;

  /** @param {any} state */
  constructor(state) {
    this.#state = state;
  }

  /** @type {(data: unknown, encoding?: string) => this} */
  update(data, encoding) {
    this.#state.update(toBuffer(data, encoding));
    return this;
  }

  copy() {
    return new Hash(this.#state.clone());
  }

  /** @param {BufferEncoding | 'buffer'} [encoding] */
  digest(encoding) {
    const bytes = toBuffer(this.#state.digest());
    return encoding && encoding !== 'buffer' ? bytes.toString(encoding) : bytes;
  }
}

/** @param {string} algorithm */
const createHash = (algorithm) => new Hash(hashNamed(algorithm).create());

/** @type {(algorithm: string, key: unknown) => Hash} */
function createHmac(algorithm, key) {
  const secret = key instanceof KeyObject ? key.export() : toBuffer(key);
  return new Hash(hmac.create(hashNamed(algorithm), secret));
}

/** @type {(algorithm: string | null, data: unknown, key: any, signature: unknown) => boolean} */
function verify(algorithm, data, key, signature) {
  const publicKey = KeyObject.publicKeyOf(createPublicKey(key));
  const hash = algorithm ? hashNamed(algorithm) : undefined;

  let saltLength;
  if (key.padding === constants.RSA_PKCS1_PSS_PADDING) {
    const isOfDigest = key.saltLength === constants.RSA_PSS_SALTLEN_DIGEST;
    saltLength = isOfDigest ? hash?.outputLen : key.saltLength;
    if (!(saltLength >= 0)) throw new Error('plugins need the saltLength of a PSS signature');
  }

  const isDer = key.dsaEncoding !== 'ieee-p1363';
  return publicKey.verify(toBuffer(signature), toBuffer(data), { hash, saltLength, isDer });
}

class Verify {
  #algorithm;
  /** @type {Buffer[]} */
  #chunks = [];

  /** @param {string} algorithm */
  constructor(algorithm) {
    this.#algorithm = algorithm;
  }

  /** @type {(data: unknown, encoding?: string) => this} */
  update(data, encoding) {
    this.#chunks.push(Buffer.from(toBuffer(data, encoding)));
    return this;
  }

  /** @param {unknown} [data] */
  end(data) {
    return data === undefined ? this : this.update(data);
  }

  /** @type {(key: unknown, signature: unknown, encoding?: string) => boolean} */
  verify(key, signature, encoding) {
    return verify(this.#algorithm, Buffer.concat(this.#chunks), key, toBuffer(signature, encoding));
  }
}

/** @type {(left: unknown, right: unknown) => boolean} */
function timingSafeEqual(left, right) {
  const [first, second] = [left, right].map((bytes) => toBuffer(bytes));
  if (first.length !== second.length) throw new RangeError('the buffers must have the same length');
  return isSameBytes(first, second);
}

/** @type {(size: number, callback?: (error: null, bytes: Buffer) => void) => Buffer | void} */
function randomBytes(size, callback) {
  const bytes = crypto.getRandomValues(Buffer.alloc(size));
  return callback ? process.nextTick(callback, null, bytes) : bytes;
}

/** @type {(buffer: unknown, offset?: number, size?: number) => unknown} */
function randomFillSync(buffer, offset = 0, size = Infinity) {
  const bytes = /** @type {Buffer<ArrayBuffer>} */ (toBuffer(buffer));
  crypto.getRandomValues(bytes.subarray(offset, offset + size));
  return buffer;
}

module.exports = moduleWith('crypto', {
  KeyObject,
  constants,
  createHash,
  createHmac,
  createPrivateKey,
  createPublicKey,
  createSecretKey,
  createVerify: (/** @type {string} */ algorithm) => new Verify(algorithm),
  getRandomValues: crypto.getRandomValues,
  /** @type {(algorithm: string, data: unknown, encoding?: BufferEncoding) => unknown} */
  hash: (algorithm, data, encoding = 'hex') => createHash(algorithm).update(data).digest(encoding),
  randomBytes,
  randomFillSync,
  randomUUID: crypto.randomUUID,
  subtle: crypto.subtle,
  timingSafeEqual,
  verify,
  webcrypto: crypto,
});
