// A Promise whose callbacks wait in `queue.js`. The engine runs those of its own promises only
// while a module loads, and has no function that would run them during a call.
import { queueMicrotask } from './queue.js';

/** @typedef {(value?: any) => any} Handler */

const EnginePromise = globalThis.Promise;

/**
 * The reasons of rejected promises that have no handler yet.
 * @type {Map<object, unknown>}
 */
export const unhandledRejections = new Map();

export class Promise {
  /** @type {'pending' | 'fulfilled' | 'rejected'} */
  #state = 'pending';
  /** @type {unknown} */
  #result;
  /** @type {(() => void)[]} */
  #reactions = [];

  /** @param {(resolve: Handler, reject: Handler) => void} executor */
  constructor(executor) {
    if (typeof executor !== 'function') throw new TypeError('a Promise needs a function');
    this.#follow(executor);
  }

  /** @param {any} value */
  static resolve(value) {
    if (value instanceof Promise && value.constructor === this) return value;
    return new this((resolve) => resolve(value));
  }

  /**
   * @param {Handler} [onFulfilled]
   * @param {Handler} [onRejected]
   * @returns {Promise}
   */
  then(onFulfilled, onRejected) {
    unhandledRejections.delete(this);
    const Derived = /** @type {any} */ (this.constructor)[Symbol.species] ?? Promise;

    return new Derived((/** @type {Handler} */ resolve, /** @type {Handler} */ reject) => {
      const react = () => {
        const isFulfilled = this.#state === 'fulfilled';
        const handler = isFulfilled ? onFulfilled : onRejected;
        try {
          if (typeof handler === 'function') resolve(handler(this.#result));
          else if (isFulfilled) resolve(this.#result);
          else reject(this.#result);
        } catch (error) {
          reject(error);
        }
      };
      if (this.#state === 'pending') this.#reactions.push(react);
      else queueMicrotask(react);
    });
  }

  /**
   * Lets `source` decide this promise. Only its first decision counts.
   * @param {(resolve: Handler, reject: Handler) => void} source
   */
  #follow(source) {
    let isDecided = false;
    /** @type {Handler} */
    const reject = (reason) => {
      if (isDecided) return;
      isDecided = true;
      this.#settle('rejected', reason);
    };

    try {
      source((value) => {
        if (isDecided) return;
        isDecided = true;
        this.#resolve(value);
      }, reject);
    } catch (error) {
      reject(error);
    }
  }

  /** @param {any} value */
  #resolve(value) {
    try {
      if (value === this) throw new TypeError('a promise cannot be resolved with itself');
      const then = Object(value) === value ? value.then : undefined;
      if (typeof then === 'function') queueMicrotask(() => this.#follow(then.bind(value)));
      else this.#settle('fulfilled', value);
    } catch (error) {
      this.#settle('rejected', error);
    }
  }

  /**
   * @param {'fulfilled' | 'rejected'} state
   * @param {unknown} result
   */
  #settle(state, result) {
    this.#state = state;
    this.#result = result;
    if (state === 'rejected' && this.#reactions.length === 0) unhandledRejections.set(this, result);
    for (const react of this.#reactions.splice(0)) queueMicrotask(react);
  }
}

/**
 * @param {object} source
 * @param {object} target
 */
function copyMissing(source, target) {
  for (const key of Reflect.ownKeys(source)) {
    if (Object.hasOwn(target, key)) continue;
    Object.defineProperty(target, key, Object.getOwnPropertyDescriptor(source, key) ?? {});
  }
}

// The engine's `all`, `race`, `catch`, `finally` and the rest work with any class of promises.
copyMissing(EnginePromise, Promise);
copyMissing(EnginePromise.prototype, Promise.prototype);
