// The callbacks that wait for their turn: ticks, microtasks and timers. Nothing really waits. A
// timer fires as soon as no earlier work is left, and the clock does not move.

/** @typedef {(...values: any[]) => void} Callback */

/** Node.js fires a timer with any other delay after 1 ms. */
const DELAY_MAX_MS = 2 ** 31 - 1;

const emptyQueue = () => ({
  ticks: /** @type {Callback[]} */ ([]),
  microtasks: /** @type {Callback[]} */ ([]),
  timers: /** @type {Set<Timer>} */ (new Set()),
  /** When the last timer was due. */
  elapsedMs: 0,
  lastTimerId: 0,
});

let queue = emptyQueue();

export const hasWork = () => queue.microtasks.length + queue.ticks.length + queue.timers.size > 0;

/**
 * Exchanges all waiting work, and returns the previous.
 * @param {typeof queue} [next]
 */
export function swapQueue(next = emptyQueue()) {
  const previous = queue;
  queue = next;
  return previous;
}

/** Drops all waiting work. Most events have none, and a new queue would cost them fuel. */
export function resetQueue() {
  if (queue.lastTimerId > 0 || hasWork()) swapQueue();
}

class Timer {
  id = ++queue.lastTimerId;
  dueMs = 0;

  /**
   * @param {Callback} callback
   * @param {number} delayMs
   * @param {boolean} repeats
   */
  constructor(callback, delayMs, repeats) {
    this.callback = callback;
    this.delayMs = delayMs;
    this.repeats = repeats;
    this.refresh();
  }

  refresh() {
    this.dueMs = queue.elapsedMs + this.delayMs;
    queue.timers.delete(this);
    queue.timers.add(this);
    return this;
  }

  // No timer keeps a plugin running, so these change nothing.
  ref() {
    return this;
  }

  unref() {
    return this;
  }

  [Symbol.toPrimitive]() {
    return this.id;
  }
}

/**
 * @param {Callback} callback
 * @param {unknown[]} values
 */
function bound(callback, values) {
  if (typeof callback !== 'function') throw new TypeError('the callback must be a function');
  return () => callback(...values);
}

/** @param {unknown} ms */
const toDelay = (ms) => (Number(ms) >= 1 && Number(ms) <= DELAY_MAX_MS ? Number(ms) : 1);

/** @param {Callback} callback */
export function queueMicrotask(callback) {
  queue.microtasks.push(callback);
}

/** @type {(callback: Callback, ...values: unknown[]) => void} */
export const nextTick = (callback, ...values) => void queue.ticks.push(bound(callback, values));

/** @type {(callback: Callback, ms?: number, ...values: unknown[]) => Timer} */
export const setTimeout = (callback, ms, ...values) =>
  new Timer(bound(callback, values), toDelay(ms), false);

/** @type {(callback: Callback, ms?: number, ...values: unknown[]) => Timer} */
export const setInterval = (callback, ms, ...values) =>
  new Timer(bound(callback, values), toDelay(ms), true);

/** @type {(callback: Callback, ...values: unknown[]) => Timer} */
export const setImmediate = (callback, ...values) => new Timer(bound(callback, values), 0, false);

/** @param {unknown} handle A timer or its number. */
export function clearTimeout(handle) {
  for (const timer of queue.timers) {
    if (timer === handle || timer.id === handle) queue.timers.delete(timer);
  }
}

export { clearTimeout as clearImmediate, clearTimeout as clearInterval };

/** Runs ticks and microtasks, including those that they add. */
export function runMicrotasks() {
  while (queue.ticks.length + queue.microtasks.length > 0) {
    while (queue.ticks.length > 0) for (const tick of queue.ticks.splice(0)) tick();
    while (queue.microtasks.length > 0) for (const task of queue.microtasks.splice(0)) task();
  }
}

/** @param {number} ms */
export const timeAfter = (ms) => queue.elapsedMs + ms;

/** Fires the earliest timer that is due by `untilMs`. Returns whether there was one. */
export function fireTimer(untilMs = Infinity) {
  let earliest;
  for (const timer of queue.timers) {
    if (!earliest || timer.dueMs < earliest.dueMs) earliest = timer;
  }
  if (!earliest || earliest.dueMs > untilMs) return false;

  queue.elapsedMs = earliest.dueMs;
  if (earliest.repeats) earliest.refresh();
  else queue.timers.delete(earliest);
  earliest.callback();
  return true;
}
