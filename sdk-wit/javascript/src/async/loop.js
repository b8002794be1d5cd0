// Runs a call of the plugin in the sandbox, with the callbacks that it causes. No callback is left
// for a later event, whose result would then depend on its batch.
import { Promise, unhandledRejections } from './promise.js';
import { fireTimer, hasWork, resetQueue, runMicrotasks, swapQueue, timeAfter } from './queue.js';
import { TIMERS_MAX, neverSettles } from './stuck.js';

/** Setup runs the timers of its first second. Later ones usually expire caches. */
const SETUP_MS = 1000;

/** Libraries schedule their own queues with the shortest delay, and would hang without it. */
const CLEANUP_MS = 1;

export class Loop {
  #isAsync;
  #hasWarned = false;
  /**
   * The setup's callbacks, until a method that is not declared `async` returns a promise.
   * @type {ReturnType<typeof swapQueue> | undefined}
   */
  #postponed;

  /** @param {boolean} isAsync Whether one of the plugin's methods is declared `async`. */
  constructor(isAsync) {
    this.#isAsync = isAsync;
  }

  /**
   * Loads or configures the plugin.
   * @param {() => void} setUp
   */
  setUp(setUp) {
    if (this.#postponed) swapQueue(this.#postponed);
    try {
      setUp();
      if (!this.#isAsync) return;
      runTimers(SETUP_MS);
      throwUnhandled();
    } finally {
      const left = swapQueue();
      if (!this.#isAsync) this.#postponed = left;
      unhandledRejections.clear();
    }
  }

  /**
   * Returns what `succeed` makes of a method's result, or `fail` of its error.
   * @template Answer
   * @param {(input: unknown) => any} call
   * @param {(result: unknown, input: unknown) => Answer} succeed
   * @param {(error: unknown) => Answer} fail
   * @param {unknown} input An event or an entry of the old state.
   */
  run(call, succeed, fail, input) {
    try {
      const returned = call(input);
      if (!this.#isAsync && !(returned instanceof Promise)) {
        if (hasWork()) this.#warnOfCallbacks();
        return succeed(returned, input);
      }
      return this.#complete(Promise.resolve(returned), (result) => succeed(result, input));
    } catch (error) {
      return fail(error);
    } finally {
      resetQueue();
      unhandledRejections.clear();
    }
  }

  /**
   * @template Answer
   * @param {Promise} promise
   * @param {(result: unknown) => Answer} succeed
   */
  #complete(promise, succeed) {
    this.#resumeSetup();

    /** @type {(() => Answer) | undefined} */
    let conclude;
    promise.then(
      (result) => (conclude = () => succeed(result)),
      (error) => (conclude = () => rethrow(error)),
    );

    runMicrotasks();
    for (let fired = 0; !conclude; fired++) {
      if (fired === TIMERS_MAX || !fireTimer()) {
        throwUnhandled();
        throw neverSettles(fired);
      }
      runMicrotasks();
    }

    runTimers(CLEANUP_MS);
    const answer = conclude();
    throwUnhandled();
    return answer;
  }

  #resumeSetup() {
    if (!this.#postponed) return;

    const ofEvent = swapQueue(this.#postponed);
    this.#postponed = undefined;
    runTimers(SETUP_MS);
    swapQueue(ofEvent);
  }

  #warnOfCallbacks() {
    if (this.#hasWarned) return;
    this.#hasWarned = true;
    console.warn('callbacks of promises and timers run only if the method is declared async');
  }
}

/**
 * Runs the microtasks, and the timers that are due within `ms`.
 * @param {number} ms
 */
function runTimers(ms) {
  const untilMs = timeAfter(ms);
  runMicrotasks();
  for (let fired = 0; fired < TIMERS_MAX && fireTimer(untilMs); fired++) runMicrotasks();
}

/** A forgotten `await` must not hide a failure. Node.js would end the process. */
function throwUnhandled() {
  for (const reason of unhandledRejections.values()) throw reason;
}

/**
 * @param {unknown} error
 * @returns {never}
 */
function rethrow(error) {
  throw error;
}
