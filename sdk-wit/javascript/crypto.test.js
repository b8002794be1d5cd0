// Signatures that Node.js makes, against the verification that plugins get.
import assert from 'node:assert/strict';
import { constants, generateKeyPairSync, sign } from 'node:crypto';
import { test } from 'node:test';
import { sha256 } from '@noble/hashes/sha2.js';
import { PublicKey } from './src/crypto/public.js';

// micro-rsa-dsa-dh 0.4 rejects such salts, although Node.js signs with the longest by default.
test('a PSS signature verifies with a salt that is longer than its hash', () => {
  const { privateKey, publicKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
  const key = PublicKey.fromJwk(publicKey.export({ format: 'jwk' }));
  const padding = constants.RSA_PKCS1_PSS_PADDING;
  const data = Buffer.from('signed');

  for (const saltLength of [32, 33, 222]) {
    const signature = sign('sha256', data, { key: privateKey, padding, saltLength });
    const scheme = { hash: sha256, saltLength };
    assert.ok(key.verify(signature, data, scheme), `a salt of ${saltLength} bytes`);
    assert.ok(!key.verify(signature, Buffer.from('changed'), scheme));
  }
});
