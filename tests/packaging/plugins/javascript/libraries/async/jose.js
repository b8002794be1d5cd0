import { SignJWT, importJWK, importSPKI, jwtVerify } from 'jose';
import signed from '../tokens.json' with { type: 'json' };

const verify = (token, key) => jwtVerify(token, key).catch((error) => error.code);

const secret = new TextEncoder().encode('dummy');
const loadedKey = await importSPKI(signed.RS256.pem, 'RS256');

export default async (alg) => {
  if (alg === 'HS256') {
    const token = await new SignJWT({ sub: 'ann' }).setProtectedHeader({ alg }).sign(secret);
    return [token, await verify(token, secret), await verify(token, secret.slice(1))];
  }
  const { token, forged, jwk } = signed[alg];
  const key = alg === 'RS256' ? loadedKey : await importJWK(jwk, alg);
  return [await verify(token, key), await verify(forged, key)];
};

export const inputs = ['HS256', 'RS256', 'PS256', 'ES256', 'EdDSA'];
