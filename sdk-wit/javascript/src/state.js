import { Reject } from './index.js';
import { read, written } from './json.js';
import { fields } from './output.js';

/** Why the broker does not keep a change: the codes and details that the event fails with. */
const REFUSALS = {
  'bad-key': ['bad_key', 'a key has 1 to 256 bytes'],
  'too-large': ['change_too_large', 'the event changes too much of the state'],
  full: ['state_full', 'the subscription remembers as much as it may'],
  'no-number': ['no_number', 'the value to add to is no number'],
};

const TIMER_REFUSALS = {
  'bad-key': ['bad_key', "a timer's key has 1 to 256 bytes, and no control characters"],
  'too-large': ['change_too_large', "the event's timers are too many or too large"],
  full: ['state_full', 'the subscription has reached its limit of timers'],
  'bad-time': ['bad_time', 'a timer must be later than its event, by at most 100 years'],
};

/** Makes a change, or fails the event. */
function change(make, refusals = REFUSALS) {
  try {
    return make();
  } catch (error) {
    const reason = refusals[error.message];
    throw reason ? new Reject(...reason) : error;
  }
}

/** Throws for a key of another type, which would crash the engine. */
function text(key) {
  if (typeof key === 'string') return key.toWellFormed();
  throw new TypeError(`a state key must be a string, not of type ${typeof key}`);
}

/** What a plugin remembers. `store` has the functions of the contract. */
export class State {
  #store;
  #timers;

  constructor(store, timers) {
    this.#store = store;
    this.#timers = timers;
  }

  setTimer(key, at, data) {
    const ms = at instanceof Date ? at.getTime() : at;
    if (!Number.isFinite(ms)) throw new TypeError("a timer's time must be a Date or a number");
    const time = BigInt(Math.min(Math.max(Math.ceil(ms), 0), Number.MAX_SAFE_INTEGER));
    const bytes = data === undefined ? new Uint8Array() : written(data);
    change(() => this.#allowedTimers().set(text(key), time, bytes), TIMER_REFUSALS);
  }

  cancelTimer(key) {
    change(() => this.#allowedTimers().cancel(text(key)), TIMER_REFUSALS);
  }

  #allowedTimers() {
    if (this.#timers) return this.#timers;
    throw new TypeError('a plugin with timers needs the method onTimer');
  }

  get(key) {
    const value = this.#store.get(text(key));
    return value ? read(value) : undefined;
  }

  put(key, value, options = {}) {
    const { ttlMs } = fields(options, ['ttlMs'], 'the options of put');
    const time = ttlMs === undefined ? null : BigInt(ttlMs);
    change(() => this.#store.put(text(key), written(value), time));
  }

  delete(key) {
    change(() => this.#store.delete(text(key)));
  }

  add(key, number = 1) {
    return Number(change(() => this.#store.add(text(key), BigInt(number))));
  }

  *entries(prefix = '') {
    let after = null;
    for (;;) {
      const page = this.#store.scan(text(prefix), after, 1000);
      if (page.length === 0) return;
      for (const { key, value } of page) yield [key, read(value)];
      after = page.at(-1).key;
    }
  }
}
