// What a plugin imports. `index.d.ts` describes the classes that plugins are.

/** Where the running plugin's lookups are. A bundle may have several copies of this module. */
const ACTIVE_LOOKUPS = Symbol.for('millrace-plugin.lookups');

function activeLookups() {
  const active = globalThis[ACTIVE_LOOKUPS];
  if (active) return active;
  throw new Error("lookups are not available while a module loads; use the plugin's constructor");
}

/** The tables and secret keys that the plugin's stage pins. */
export const lookups = {
  get: (name, key) => activeLookups().get(name, key),
  floor: (name, key) => activeLookups().floor(name, key),
  hmac: (name, key, data, encoding) => activeLookups().hmac(name, key, data, encoding),
};

/** Fails the event for good. */
export class Reject extends Error {
  name = 'Reject';

  constructor(code, detail, pointer = '') {
    super(detail);
    this.code = code;
    this.pointer = pointer;
  }
}

/** Fails the event, which may succeed another time. */
export class Retry extends Error {
  name = 'Retry';

  constructor(code, detail) {
    super(detail);
    this.code = code;
  }
}

/** Refuses the configuration. */
export class Problem extends Error {
  name = 'Problem';

  constructor(pointer, message) {
    super(message);
    this.pointer = pointer;
  }

  /** Refuses a destination that the subscription does not declare. */
  static unlessDeclared(pointer, name, destinations) {
    // Without any, they are not known yet.
    if (destinations.length === 0 || destinations.includes(name)) return;
    const known = destinations.join(', ');
    throw new Problem(
      pointer,
      `the subscription declares no destination "${name}"; it has: ${known}`,
    );
  }
}
