// Makes promises use the SDK's queue. The build puts this before a plugin that may await.
import { Promise } from './promise.js';
import { fireTimer, queueMicrotask, runMicrotasks } from './queue.js';

const queueEngineJob = globalThis.queueMicrotask;

/** Drives a top-level `await`. The engine runs its jobs only until the module has loaded. */
function continueLoading() {
  runMicrotasks();
  // The module may have loaded by now, in which case the engine stops before the next timer.
  queueEngineJob(() => fireTimer() && continueLoading());
}
queueEngineJob(continueLoading);

/**
 * Replaces the engine's `Array.fromAsync`, which awaits the engine's promises.
 * @param {any} source
 * @param {(item: unknown, index: number) => unknown} [convert]
 */
async function fromAsync(source, convert = (item) => item) {
  const isIterable = source[Symbol.asyncIterator] || source[Symbol.iterator];
  /** @type {unknown[]} */
  const items = [];
  for await (const item of isIterable ? source : Array.from(source)) {
    items.push(await convert(item, items.length));
  }
  return items;
}

Object.assign(globalThis, { Promise, queueMicrotask });
Object.assign(Array, { fromAsync });
