// Prints a new public key for each algorithm, with tokens that Node.js has signed.
import { SignJWT, exportJWK, exportSPKI, generateKeyPair } from 'jose';

const signed = {};
for (const alg of ['RS256', 'PS256', 'ES256', 'EdDSA']) {
  const { publicKey, privateKey } = await generateKeyPair(alg);
  const sign = (claims) => new SignJWT(claims).setProtectedHeader({ alg }).sign(privateKey);

  const token = await sign({ sub: 'ann' });
  const other = await sign({ sub: 'bob' });
  signed[alg] = {
    pem: await exportSPKI(publicKey),
    jwk: await exportJWK(publicKey),
    token,
    forged: other.replace(/[^.]+$/, token.split('.')[2]),
    expired: await sign({ sub: 'ann', exp: 1 }),
  };
}
console.log(JSON.stringify(signed));
