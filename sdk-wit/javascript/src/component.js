// Makes the functions of the contract (`../../wit/plugin.wit`) of a plugin's class.
import { beginConfiguration, beginEvent } from './digits.js';
import { Event } from './event.js';
import { read } from './json.js';
import { Lookups } from './lookups.js';
import { change, destinations, fields, outputs, wellFormed } from './output.js';
import { State } from './state.js';

/** For each method that decides about events: its world, and how the contract tells the answer. */
const METHODS = {
  matches: { world: 'filter', answer: Boolean, failure },
  route: { world: 'router', answer: destinations, failure },
  transform: { world: 'transform', answer: outputs, failure },
  handle: { world: 'stateful', answer: outputs, failure },
  admit: { world: 'admission', answer: admitted, failure: refusal },
};

/** The most attributes that a plugin may wish for. */
const WISHES_MAX = 64;

/** The method by which a plugin decides. */
export function methodOf(Plugin) {
  const methods = Object.keys(METHODS);
  const method = methods.find((name) => typeof Plugin?.prototype?.[name] === 'function');
  if (method) return method;
  throw new Error(
    `a plugin is \`export default class\` with one of the methods ${methods.join(', ')}`,
  );
}

/** Whether a plugin remembers, and can make its state of that of another version. */
const migrates = (Plugin) =>
  methodOf(Plugin) === 'handle' && typeof Plugin.prototype.migrate === 'function';

/** Whether a plugin has timers. Only then does its component import them. */
export const hasTimers = (Plugin) =>
  methodOf(Plugin) === 'handle' && typeof Plugin.prototype.onTimer === 'function';

/** Whether a plugin declares lookups. Only then does its component import them. */
export const hasLookups = (Plugin) => Boolean(Plugin.lookups);

/** Whether one of the methods that the broker calls is declared `async`. */
export const isAsync = (Plugin) =>
  [methodOf(Plugin), 'onTimer', 'migrate'].some(
    (name) => Plugin.prototype[name]?.[Symbol.toStringTag] === 'AsyncFunction',
  );

/** Continues with a value, at once unless it is a promise. Only the harness has promises here. */
export const andThen = (value, next) => (value instanceof Promise ? value.then(next) : next(value));

export const worldOf = (Plugin) =>
  migrates(Plugin) ? 'migrating' : METHODS[methodOf(Plugin)].world;

/** The functions of the contract that a plugin has. */
export const functionsOf = (Plugin) => {
  const all = ['describe', 'configure', methodOf(Plugin)];
  return migrates(Plugin) ? [...all, 'migrate'] : all;
};

/**
 * The functions that a component exports. The other arguments are its imports, and the loop that
 * runs callbacks, if it has them.
 */
export function component(Plugin, store, timers, tables, loop) {
  const method = methodOf(Plugin);
  const { answer, failure } = METHODS[method];
  if (!Plugin.description) {
    throw new Error('a plugin says what it is: `static description = { name, version, summary }`');
  }
  const state = store && new State(store, timers);
  const lookups = new Lookups(tables);
  let plugin;
  let wishes;
  let positions;

  function call(event) {
    lookups.activate();
    beginEvent();
    const { attributes } = event;
    return timers && attributes[positions.type] === 'millrace.timer'
      ? plugin.onTimer(attributes[positions.subject], new Event(wishes, event), state)
      : plugin[method](new Event(wishes, event), state);
  }

  function succeed(returned, { attributes }) {
    if (returned instanceof Promise) {
      throw new TypeError(`${method} returned a promise, so it must be declared async`);
    }
    return { tag: 'ok', val: answer(returned, attributes[positions.datacontenttype]) };
  }

  const fail = (error) => ({ tag: 'err', val: failure(expected(error)) });

  function decide(event) {
    if (loop) return loop.run(call, succeed, fail, event);
    try {
      return succeed(call(event), event);
    } catch (error) {
      return fail(error);
    }
  }

  function migrateEntry(entry) {
    lookups.activate();
    beginEvent();
    return plugin.migrate(oldEntry(entry), state);
  }

  // `map` would cost more fuel than this loop.
  function decideAll(batch) {
    const results = [];
    for (let index = 0; index < batch.length; index++) results[index] = decide(batch[index]);
    return results;
  }

  return {
    describe: () => description(Plugin.description),
    configure({ config, destinations }) {
      lookups.activate();
      beginConfiguration();
      try {
        const settings = read(new TextEncoder().encode(config));
        const construct = () => (plugin = new Plugin(settings, destinations));
        if (loop) loop.setUp(construct);
        else construct();
      } catch (error) {
        if (error?.name !== 'Problem') throw error;
        throw [{ pointer: error.pointer, message: error.message }];
      }
      wishes = { attributes: [], body: false, ...plugin.wishes };
      const missing = ['type', 'subject'].filter((name) => !wishes.attributes.includes(name));
      const wished = timers ? [...wishes.attributes, ...missing] : wishes.attributes;
      const names = requested(method, wished);
      positions = Object.fromEntries(names.map((name, position) => [name, position]));
      return { attributes: names, body: Boolean(wishes.body) };
    },
    [method]: store ? (event) => andThen(decide(event), result) : decideAll,
    migrate: (old) => migrateAll(old, migrateEntry, loop),
  };
}

function migrateAll(entries, migrateEntry, loop) {
  const fail = (error) => {
    throw failure(expected(error));
  };
  if (loop) {
    const migrate = (entry) => loop.run(migrateEntry, () => {}, fail, entry);
    return entries.reduce((before, entry) => andThen(before, () => migrate(entry)), undefined);
  }

  try {
    for (const entry of entries) migrateEntry(entry);
  } catch (error) {
    fail(error);
  }
}

/** The wished attributes, and the media type for a plugin that can replace the data. */
function requested(method, names) {
  const isNeeded = !['matches', 'route'].includes(method) && !names.includes('datacontenttype');
  return isNeeded && names.length < WISHES_MAX ? [...names, 'datacontenttype'] : names;
}

function admitted(changed, mediaType) {
  if (changed == null || changed === true) return null;
  const what = 'the result of admit (throw a Reject to refuse an event)';
  return change(fields(changed, ['data', 'attributes'], what), mediaType);
}

function oldEntry({ key, value, ttlMs }) {
  return { key, value: read(value), ttlMs: ttlMs == null ? undefined : Number(ttlMs) };
}

/** What a function answers, or throws, that has one result. */
function result({ tag, val }) {
  if (tag === 'ok') return val;
  throw val;
}

function description({ name, version, summary, configSchema = {}, destinations = {} }) {
  const named = Object.entries(destinations).map(([name, summary]) => ({ name, summary }));
  return {
    name,
    version,
    summary,
    configSchema: JSON.stringify(configSchema),
    destinations: named,
  };
}

/** What a plugin threw, if it was a `Reject` or `Retry`; else an error that says what went wrong. */
function expected(error) {
  if (error?.name === 'Reject' || error?.name === 'Retry') return error;
  // Too little memory may be the fault of other events. The broker finds that out.
  if (error?.name === 'InternalError') abort(error);
  console.error(error);
  return { name: 'Reject', code: 'uncaught_error', message: String(error), pointer: '' };
}

/** Ends the call with a trap. An exception would show a panic of the engine as the reason. */
function abort(error) {
  if (error.message !== 'out of memory') throw error;
  try {
    console.error(error);
  } finally {
    // The engine has no other way to trap.
    const exhaustStack = () => exhaustStack() + 1;
    exhaustStack();
  }
}

function failure({ name, code, message }) {
  return { tag: name.toLowerCase(), val: { code: wellFormed(code), detail: wellFormed(message) } };
}

function refusal({ code, message, pointer = '' }) {
  return { code: wellFormed(code), detail: wellFormed(message), pointer: wellFormed(pointer) };
}
