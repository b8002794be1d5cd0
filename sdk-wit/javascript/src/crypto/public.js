// Reads public keys, and verifies signatures with @noble/curves and micro-rsa-dsa-dh.
import { DER } from '@noble/curves/abstract/der.js';
import { ed25519 } from '@noble/curves/ed25519.js';
import { p256, p384, p521 } from '@noble/curves/nist.js';
import { bytesToHex, bytesToNumberBE, concatBytes } from '@noble/curves/utils.js';
import * as rsa from 'micro-rsa-dsa-dh/rsa.js';

/**
 * @typedef {object} Scheme
 * @property {any} [hash]
 * @property {number} [saltLength] Selects PSS for an RSA key.
 * @property {boolean} [isDer] Whether an ECDSA signature is in DER, and not two plain numbers.
 */
/** @typedef {(signature: Uint8Array, data: Uint8Array, scheme: Scheme) => boolean} Verifier */

// Object identifiers are in DER, as hexadecimal digits.
const RSA_OID = '2a864886f70d010101';
const EC_OID = '2a8648ce3d0201';
const ED25519_OID = '2b6570';

const CURVES = [
  { name: 'P-256', namedCurve: 'prime256v1', oid: '2a8648ce3d030107', ecdsa: p256 },
  { name: 'P-384', namedCurve: 'secp384r1', oid: '2b81040022', ecdsa: p384 },
  { name: 'P-521', namedCurve: 'secp521r1', oid: '2b81040023', ecdsa: p521 },
];

/**
 * By the length of their hash.
 * @type {Record<number, any>}
 */
const PKCS1_SCHEMES = {
  20: rsa.PKCS1_SHA1,
  28: rsa.PKCS1_SHA224,
  32: rsa.PKCS1_SHA256,
  48: rsa.PKCS1_SHA384,
  64: rsa.PKCS1_SHA512,
};

const CERTIFICATE_VERSION_TAG = 0xa0;

// The tables for the base point would cost an event more than several signatures do.
for (const { Point } of [p256, p384, p521, ed25519]) Point.BASE.precompute(1);

/** @type {(text: string, alphabet?: string) => Uint8Array} */
const fromBase64 = (text, alphabet = 'base64url') =>
  /** @type {any} */ (Uint8Array).fromBase64(text, { alphabet });

/**
 * Returns the contents of consecutive DER values.
 * @param {Uint8Array} bytes
 */
function valuesOf(bytes) {
  /** @type {Uint8Array[]} */
  const values = [];
  for (let rest = bytes; rest.length > 0; ) {
    const { v: content, l: following } = DER._tlv.decode(rest[0], rest);
    values.push(content);
    rest = following;
  }
  return values;
}

export class PublicKey {
  /**
   * @param {string | undefined} kind The `asymmetricKeyType` of Node.js.
   * @param {Record<string, any>} details Its `asymmetricKeyDetails`.
   * @param {Verifier} verify
   */
  constructor(kind, details, verify) {
    this.kind = kind;
    this.details = details;
    this.verify = verify;
  }

  /** @param {string} pem */
  static fromPem(pem) {
    const [, label, base64] = /-----BEGIN ([\w ]+)-----([^-]+)-----END/.exec(pem) ?? [];
    if (!label) throw new TypeError('the key is not a public key in PEM format');

    const der = fromBase64(base64, 'base64');
    if (label === 'PUBLIC KEY') return PublicKey.fromDer(der, 'spki');
    if (label === 'RSA PUBLIC KEY') return PublicKey.fromDer(der, 'pkcs1');
    if (label !== 'CERTIFICATE') return unsupportedKey();

    const [signed] = valuesOf(valuesOf(der)[0]);
    return fromKeyInfo(valuesOf(signed)[signed[0] === CERTIFICATE_VERSION_TAG ? 6 : 5]);
  }

  /**
   * @param {Uint8Array} der
   * @param {string} type `spki` or `pkcs1`.
   */
  static fromDer(der, type) {
    const [content] = valuesOf(der);
    if (type !== 'pkcs1') return fromKeyInfo(content);

    const [modulus, exponent] = valuesOf(content);
    return rsaKey(modulus, exponent);
  }

  /** @param {Record<string, string>} jwk */
  static fromJwk({ kty, crv, n, e, x, y }) {
    if (kty === 'RSA') return rsaKey(fromBase64(n), fromBase64(e));
    if (kty === 'OKP' && crv === 'Ed25519') return edwardsKey(fromBase64(x));

    const curve = CURVES.find(({ name }) => name === crv);
    if (kty !== 'EC' || !curve) return unsupportedKey();
    return ellipticKey(curve, concatBytes(Uint8Array.of(4), fromBase64(x), fromBase64(y)));
  }

  /** The name of an elliptic curve in Web Crypto. */
  get curveName() {
    return CURVES.find(({ namedCurve }) => namedCurve === this.details.namedCurve)?.name;
  }
}

/**
 * @param {Uint8Array} keyInfo The content of a SubjectPublicKeyInfo.
 * @returns {PublicKey}
 */
function fromKeyInfo(keyInfo) {
  const [algorithm, bits] = valuesOf(keyInfo);
  const [oid, parameter] = valuesOf(algorithm).map((value) => bytesToHex(value));
  // The first byte of a bit string counts its unused bits.
  const key = bits.subarray(1);

  if (oid === RSA_OID) return PublicKey.fromDer(key, 'pkcs1');
  if (oid === ED25519_OID) return edwardsKey(key);
  const curve = CURVES.find((candidate) => candidate.oid === parameter);
  return oid === EC_OID && curve ? ellipticKey(curve, key) : unsupportedKey();
}

/** Fails only on use. Packages would take a key that cannot be read for an HMAC's secret. */
const unsupportedKey = () =>
  new PublicKey(undefined, {}, () => {
    throw new Error('plugins support only keys for RSA, P-256, P-384, P-521 and Ed25519');
  });

/**
 * @param {Uint8Array} modulus
 * @param {Uint8Array} exponent
 */
function rsaKey(modulus, exponent) {
  const key = { n: bytesToNumberBE(modulus), e: bytesToNumberBE(exponent) };
  const details = { modulusLength: key.n.toString(2).length, publicExponent: key.e };

  return new PublicKey('rsa', details, (signature, data, { hash, saltLength }) => {
    const scheme =
      saltLength === undefined
        ? PKCS1_SCHEMES[hash?.outputLen]
        : rsa.PSS(hash, rsa.mgf1(hash), saltLength);
    if (!scheme) throw new Error('plugins verify RSA signatures only with SHA-1 or SHA-2');
    return isAccepted(() => scheme.verify(key, data, signature));
  });
}

/**
 * @param {(typeof CURVES)[number]} curve
 * @param {Uint8Array} point
 */
function ellipticKey({ namedCurve, ecdsa }, point) {
  return new PublicKey('ec', { namedCurve }, (signature, data, { hash, isDer }) => {
    if (!hash) throw new TypeError('an ECDSA signature needs the name of its hash');
    /** @type {{prehash: boolean, lowS: boolean, format: 'der' | 'compact'}} */
    const options = { prehash: false, lowS: false, format: isDer ? 'der' : 'compact' };
    return isAccepted(() => ecdsa.verify(signature, hash(data), point, options));
  });
}

/** @param {Uint8Array} point */
const edwardsKey = (point) =>
  new PublicKey('ed25519', {}, (signature, data) =>
    isAccepted(() => ed25519.verify(signature, data, point, { zip215: false })),
  );

/**
 * The libraries throw for some malformed signatures, where Node.js answers `false`.
 * @param {() => boolean} verify
 */
function isAccepted(verify) {
  try {
    return verify();
  } catch (error) {
    if (/** @type {Error} */ (error).name === 'InternalError') throw error;
    return false;
  }
}
