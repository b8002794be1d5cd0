// How the sandbox and the harness give up on a promise.

/** An interval would otherwise keep an event running until its time limit. */
export const TIMERS_MAX = 1000;

/** @param {number} firedTimers */
export function neverSettles(firedTimers) {
  const cause =
    firedTimers < TIMERS_MAX
      ? 'can never settle: a plugin can await only other promises and timers of the same event'
      : `has not settled after ${TIMERS_MAX} timers; the clock stands still during an event`;
  return { name: 'Reject', code: 'unsettled_promise', message: `the plugin's promise ${cause}` };
}
