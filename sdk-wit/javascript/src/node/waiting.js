// `node:timers/promises`.
import * as queue from '../async/queue.js';

/** @type {(ms?: number, value?: unknown) => Promise<unknown>} */
export const setTimeout = (ms, value) => new Promise((done) => queue.setTimeout(done, ms, value));

/** @param {unknown} [value] */
export const setImmediate = (value) => new Promise((done) => queue.setImmediate(done, value));

export default { setImmediate, setTimeout };
