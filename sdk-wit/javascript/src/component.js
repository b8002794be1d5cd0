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

export const worldOf = (Plugin) =>
  migrates(Plugin) ? 'migrating' : METHODS[methodOf(Plugin)].world;

/** The functions of the contract that a plugin has. */
export const functionsOf = (Plugin) => {
  const all = ['describe', 'configure', methodOf(Plugin)];
  return migrates(Plugin) ? [...all, 'migrate'] : all;
};

/** The functions that a component exports. The other arguments are its imports, if it has them. */
export function component(Plugin, store, timers, tables) {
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

  function decide(event) {
    lookups.activate();
    beginEvent();
    try {
      const { attributes } = event;
      const returned =
        timers && attributes[positions.type] === 'millrace.timer'
          ? plugin.onTimer(attributes[positions.subject], new Event(wishes, event), state)
          : plugin[method](new Event(wishes, event), state);
      if (returned instanceof Promise) throw new TypeError(`${method} must not be async`);
      return { tag: 'ok', val: answer(returned, attributes[positions.datacontenttype]) };
    } catch (error) {
      return { tag: 'err', val: failure(expected(error)) };
    }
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
        plugin = new Plugin(read(new TextEncoder().encode(config)), destinations);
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
    [method]: store ? (event) => result(decide(event)) : decideAll,
    migrate(old) {
      lookups.activate();
      try {
        for (const entry of old) {
          beginEvent();
          plugin.migrate(oldEntry(entry), state);
        }
      } catch (error) {
        throw failure(expected(error));
      }
    },
  };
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
  if (error?.name === 'InternalError') throw error;
  console.error(error);
  return { name: 'Reject', code: 'uncaught_error', message: String(error), pointer: '' };
}

function failure({ name, code, message }) {
  return { tag: name.toLowerCase(), val: { code: wellFormed(code), detail: wellFormed(message) } };
}

function refusal({ code, message, pointer = '' }) {
  return { code: wellFormed(code), detail: wellFormed(message), pointer: wellFormed(pointer) };
}
