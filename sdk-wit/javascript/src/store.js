// The state of a plugin under tests, with the functions of the contract.

const text = new TextDecoder();

export class Store {
  values = new Map();

  get(key) {
    return this.values.get(key) ?? null;
  }

  put(key, value) {
    const bytes = Buffer.byteLength(key);
    if (bytes === 0 || bytes > 256) throw new Error('bad-key');
    if (value.length > 64 * 1024) throw new Error('too-large');
    this.values.set(key, value);
  }

  delete(key) {
    this.values.delete(key);
  }

  add(key, number) {
    const present = text.decode(this.get(key) ?? Buffer.from('0'));
    if (!/^-?\d+$/.test(present)) throw new Error('no-number');
    const sum = BigInt(present) + number;
    this.put(key, Buffer.from(String(sum)));
    return sum;
  }

  scan(prefix, after, limit) {
    const keys = [...this.values.keys()].filter(
      (key) => key.startsWith(prefix) && key > (after ?? ''),
    );
    return keys
      .sort()
      .slice(0, limit)
      .map((key) => ({ key, value: this.values.get(key) }));
  }
}

const TIMER_MS_MAX = 100n * 365n * 86_400_000n;

export class Timers {
  /** The due time and data of each timer. */
  pending = new Map();
  /** When the present event was accepted. */
  now = 0n;

  set(key, at, data) {
    if (at <= this.now || at > this.now + TIMER_MS_MAX) throw new Error('bad-time');
    if (data.length > 64 * 1024) throw new Error('too-large');
    this.cancel(key);
    this.pending.set(key, { key, at, data });
  }

  cancel(key) {
    const bytes = Buffer.byteLength(key);
    if (bytes === 0 || bytes > 256 || /\p{Cc}/u.test(key)) throw new Error('bad-key');
    this.pending.delete(key);
  }

  /** Removes and returns the first timer that is due by `until`. */
  take(until) {
    const byKey = (a, b) => Buffer.compare(Buffer.from(a.key), Buffer.from(b.key));
    const due = [...this.pending.values()].filter(({ at }) => at <= until);
    const [first] = due.sort((a, b) => Number(a.at - b.at) || byKey(a, b));
    this.pending.delete(first?.key);
    return first;
  }
}
