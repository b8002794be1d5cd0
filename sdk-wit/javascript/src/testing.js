// Runs a plugin in Node.js as the broker runs it: configured from JSON, with only the parts of an
// event that the plugin wishes for.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { HarnessLoop, inTurn } from './async/harness.js';
import { andThen, component, hasLookups, hasTimers, isAsync, methodOf } from './component.js';
import { useNativePaths } from './document.js';
import { read, written } from './json.js';
import { nativePaths } from './native-in-node.js';
import { Store, Timers } from './store.js';
import { Tables } from './tables.js';

useNativePaths(nativePaths);

/** The answers, in the form that the files with cases have. */
const ANSWERS = {
  matches: (keep) => ({ keep }),
  route: (to) => ({ to }),
  transform: (outputs) => ({ outputs: outputs.map(output) }),
  handle: (outputs) => ({ outputs: outputs.map(output) }),
  admit: (change) =>
    change ? { outputs: [output({ to: [], delayMs: null, ...change })] } : { keep: true },
};

export class Harness {
  #plugin;
  #method;
  #isAsync;
  #wishes;
  #destinations;
  #tables;
  #store = new Store();
  #timers = new Timers();
  #now = BigInt(Date.UTC(2026, 0));

  constructor(Plugin, { config = {}, destinations = [], lookups = {} } = {}) {
    this.#method = methodOf(Plugin);
    const store = this.#method === 'handle' ? this.#store : undefined;
    const timers = hasTimers(Plugin) ? this.#timers : undefined;
    this.#tables = new Tables(lookups);
    const tables = hasLookups(Plugin) ? this.#tables : undefined;
    this.#isAsync = isAsync(Plugin);
    this.#plugin = component(Plugin, store, timers, tables, new HarnessLoop(this.#isAsync));
    this.#destinations = destinations;
    this.#wishes = this.#plugin.configure({ config: JSON.stringify(config), destinations });

    const denial = this.#tables.takeDenial();
    if (denial) throw Object.assign(new Error(denial.detail), { code: denial.code });
  }

  run(event) {
    return this.#inTurn(() => this.#run(event));
  }

  advance(ms) {
    return this.#inTurn(() => this.#fireUntil(this.#now + BigInt(ms), []));
  }

  migrate(old) {
    return this.#inTurn(() => this.#migrate(old));
  }

  #inTurn(task) {
    return this.#isAsync ? inTurn(task) : task();
  }

  #run(event) {
    const before = new Map(this.#store.values);
    const pending = new Map(this.#timers.pending);
    this.#timers.now = this.#now;
    return andThen(this.#decided(handed(event, this.#wishes, this.#now)), (decided) => {
      const answer = this.#checked(decided);
      // Nothing that a failed event has changed is kept.
      if (answer.reject) [this.#store.values, this.#timers.pending] = [before, pending];
      return answer;
    });
  }

  #fireUntil(until, answers) {
    for (let timer; (timer = this.#timers.take(until)); ) {
      this.#now = timer.at;
      const data = timer.data.length > 0 ? read(timer.data) : undefined;
      const answer = this.#run({ type: 'millrace.timer', subject: timer.key, data });
      if (answer instanceof Promise) {
        return answer.then((settled) => this.#fireUntil(until, [...answers, settled]));
      }
      answers.push(answer);
    }
    this.#now = until;
    return answers;
  }

  #migrate(old) {
    const before = this.#store.values;
    const entries = Object.entries(old).map(([key, value]) => ({ key, value: written(value) }));
    this.#store.values = new Map();
    const outcome = outcomeOf(() => this.#plugin.migrate(entries));
    return andThen(outcome, ({ val }) => {
      const failure = this.#tables.takeDenial() ?? val?.val;
      if (failure) {
        this.#store.values = before;
        return { reject: failure };
      }
      const state = [...this.#store.values].map(([key, value]) => [key, read(value)]);
      return { state: Object.fromEntries(state) };
    });
  }

  #decided(event) {
    if (this.#method !== 'handle') return this.#plugin[this.#method]([event])[0];
    return outcomeOf(() => this.#plugin.handle(event));
  }

  /** The answer in the form of the cases. A destination that is not declared fails the event. */
  #checked({ tag, val }) {
    const denial = this.#tables.takeDenial();
    if (denial) return { reject: denial };
    if (tag === 'err') return { reject: val.val ?? val };
    const answer = ANSWERS[this.#method](val);
    const named = answer.to ?? answer.outputs?.flatMap(({ to }) => to) ?? [];
    const unknown = named.find((name) => !this.#destinations.includes(name));
    if (unknown === undefined || this.#destinations.length === 0) return answer;
    const detail = `${unknown} is none of the destinations`;
    return { reject: { code: 'unknown_destination', detail } };
  }
}

/** What a function of the contract returns or throws, as a `result` or a promise of one. */
function outcomeOf(call) {
  const succeed = (val) => ({ tag: 'ok', val });
  const fail = (val) => ({ tag: 'err', val });
  try {
    const returned = call();
    return returned instanceof Promise ? returned.then(succeed, fail) : succeed(returned);
  } catch (failure) {
    return fail(failure);
  }
}

export function testCases(Plugin, file) {
  const { cases, old_state: old, ...setup } = JSON.parse(readFileSync(file, 'utf8'));
  const harness = new Harness(Plugin, setup);
  const values = Object.entries(old ?? {}).map(([key, text]) => [key, JSON.parse(text)]);
  const migration = old ? harness.migrate(Object.fromEntries(values)) : {};
  for (const { name, event, expect } of cases) {
    test(name ?? JSON.stringify(event), async () => {
      const { reject } = await migration;
      const answer = reject ? { reject } : await harness.run(event);
      if (!fits(expect, answer)) assert.deepEqual(answer, expect);
    });
  }
}

/** What the broker hands over of an event in CloudEvents JSON. */
function handed(event, { attributes, body }, acceptedAtMs) {
  const whole = { specversion: '1.0', id: '1', source: '/test', type: 'test', ...event };
  return {
    attributes: attributes.map((name) => (whole[name] == null ? null : String(whole[name]))),
    acceptedAtMs,
    body: body ? data(event) : null,
  };
}

function data({ data, data_base64: binary, datacontenttype: type = 'application/json' }) {
  if (binary !== undefined) return new Uint8Array(Buffer.from(binary, 'base64'));
  if (data === undefined) return null;
  const isText = typeof data === 'string' && !/[/+]json\b/.test(type);
  return new TextEncoder().encode(isText ? data : JSON.stringify(data));
}

function output({ to, payload, attributes, delayMs }) {
  const edits = Object.fromEntries(attributes.map(({ name, value }) => [name, value]));
  const answer = { to: [...to], attributes: edits };
  if (payload.tag === 'replaced') answer.data = json(new TextDecoder().decode(payload.val));
  if (delayMs !== null) answer.delay_ms = Number(delayMs);
  return answer;
}

function json(text) {
  try {
    return JSON.parse(text);
  } catch {
    return text;
  }
}

/** Whether an answer contains all that a case expects; a rejection may be given by its code. */
function fits(expected, answer) {
  if (typeof expected === 'string' && answer?.code !== undefined) return answer.code === expected;
  if (typeof expected !== 'object' || expected === null) return expected === answer;
  if (Array.isArray(expected) && expected.length !== answer?.length) return false;
  return Object.entries(expected).every(([name, value]) => fits(value, answer?.[name]));
}
