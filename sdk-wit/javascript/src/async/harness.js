// Awaits a plugin's calls in Node.js, with the sandbox's timers, for `Harness`.
import { syncBuiltinESMExports } from 'node:module';
import timers from 'node:timers/promises';
import * as waiting from '../node/waiting.js';
import * as queue from './queue.js';
import { TIMERS_MAX, neverSettles } from './stuck.js';

const { setImmediate, setTimeout } = timers;

/** Node.js computes signatures and compresses on other threads, so an idle promise may settle. */
const PATIENCE_MS = 2000;

const TIMER_FUNCTIONS = /** @type {const} */ ([
  'setTimeout',
  'setInterval',
  'clearTimeout',
  'clearInterval',
]);

/** @type {Promise<unknown>} */
let lastTurn = Promise.resolve();

/**
 * Runs tasks one after another, since they share the global timers and the active lookups.
 * @template T
 * @param {() => T} task
 */
export function inTurn(task) {
  const result = lastTurn.then(task);
  lastTurn = result.catch(() => {});
  return result;
}

/** Has the methods of the sandbox's `Loop`, but `run` returns a promise if the plugin does. */
export class HarnessLoop {
  #isAsync;

  /** @param {boolean} isAsync Whether one of the plugin's methods is declared `async`. */
  constructor(isAsync) {
    this.#isAsync = isAsync;
  }

  /** @param {() => void} setUp */
  setUp(setUp) {
    setUp();
  }

  /**
   * @template Answer
   * @param {(input: unknown) => any} call
   * @param {(result: unknown, input: unknown) => Answer} succeed
   * @param {(error: unknown) => Answer} fail
   * @param {unknown} input An event or an entry of the old state.
   */
  run(call, succeed, fail, input) {
    /** @param {Promise<unknown>} promise */
    const conclude = (promise) => promise.then((result) => succeed(result, input)).catch(fail);
    if (this.#isAsync) return conclude(withQueuedTimers(() => call(input)));

    try {
      const returned = call(input);
      if (returned instanceof Promise) return conclude(settled(returned));
      return succeed(returned, input);
    } catch (error) {
      return fail(error);
    }
  }
}

/** @param {() => unknown} call */
async function withQueuedTimers(call) {
  const originals = Object.fromEntries(TIMER_FUNCTIONS.map((name) => [name, globalThis[name]]));
  for (const name of TIMER_FUNCTIONS) Object.assign(globalThis, { [name]: queue[name] });
  useSleep(waiting.setTimeout);
  try {
    return await settled(Promise.resolve(call()));
  } finally {
    Object.assign(globalThis, originals);
    useSleep(setTimeout);
    queue.resetQueue();
  }
}

/** @param {unknown} sleep Becomes `setTimeout` of `node:timers/promises`. */
function useSleep(sleep) {
  Object.assign(timers, { setTimeout: sleep });
  syncBuiltinESMExports();
}

/** @param {Promise<unknown>} promise */
async function settled(promise) {
  let isSettled = false;
  const markSettled = () => (isSettled = true);
  promise.then(markSettled, markSettled);

  let fired = 0;
  let idleMs = 0;
  for (await setImmediate(); !isSettled; await setImmediate()) {
    if (fired === TIMERS_MAX || idleMs === PATIENCE_MS) throw neverSettles(fired);
    if (queue.fireTimer()) fired++;
    else idleMs += await setTimeout(1, 1);
  }
  return promise;
}
