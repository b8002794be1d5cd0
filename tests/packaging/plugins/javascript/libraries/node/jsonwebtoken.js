import jwt from 'jsonwebtoken';
import signed from '../tokens.json' with { type: 'json' };

function verify(token, key) {
  try {
    return jwt.verify(token, key);
  } catch (error) {
    return error.message;
  }
}

export default (algorithm) => {
  if (algorithm === 'HS256') {
    const token = jwt.sign({ sub: 'ann', iat: 1 }, 'dummy');
    return [token, verify(token, 'dummy'), verify(token, 'other')];
  }
  const { token, forged, pem } = signed[algorithm];
  return [verify(token, pem), verify(forged, pem)];
};

export const inputs = ['HS256', 'RS256', 'PS256', 'ES256'];
