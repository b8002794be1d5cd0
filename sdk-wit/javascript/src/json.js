// Values as the bytes that the contract has.
import { decodeJson, encodeJson } from './digits.js';

export const decoder = new TextDecoder('utf-8', { fatal: true });

export const written = encodeJson;
export const read = (bytes) => JSON.parse(decodeJson(bytes) ?? decoder.decode(bytes));
