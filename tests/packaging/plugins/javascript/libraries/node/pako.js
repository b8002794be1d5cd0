import { deflate, inflate } from 'pako';

export default () => [...inflate(deflate(Uint8Array.of(1, 1, 1, 2)))];
