// What plugins can answer, and what the SDK makes of their mistakes.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Problem, Reject, Retry } from 'millrace-plugin';
import { Harness } from 'millrace-plugin/testing';

const description = { name: 'test', version: '1.0.0', summary: 'A plugin for tests.' };

/** A plugin that decides by this function. */
const plugin = (method, decide, wishes) =>
  class {
    static description = description;
    wishes = wishes;
    [method](event, state) {
      return decide(event, state);
    }
  };

test('an output has what changes', () => {
  const output = {
    to: ['eu'],
    data: { a: 'é' },
    attributes: { subject: 'x', tags: null },
    delayMs: 5,
  };
  const transform = plugin('transform', () => [{}, output]);
  assert.deepEqual(new Harness(transform).run({ data: 1 }), {
    outputs: [
      { to: [], attributes: {} },
      { to: ['eu'], attributes: output.attributes, data: output.data, delay_ms: 5 },
    ],
  });
});

test('a result of the wrong shape fails the event', () => {
  const cases = [
    ['admit', () => false, /throw a Reject/],
    ['admit', () => ({ total: 1 }), /but has total/],
    ['transform', () => [{ id: 1 }], /but has id/],
    ['transform', () => [{ delay: 5 }], /but has delay/],
    ['transform', () => ['text'], /but is text/],
    ['transform', () => [Promise.resolve({ data: 1 })], /of type Promise/],
    ['transform', () => [{ data: new Map() }], /of type Map/],
    ['transform', () => [{ attributes: 'x' }], /attributes must be an object/],
    ['admit', () => new Error('no'), /of type Error/],
    ['handle', (_, state) => state.add(7), /key must be a string/],
    ['handle', (_, state) => state.put('k', 1, { ttl: 5 }), /but has ttl/],
  ];
  for (const [method, decide, detail] of cases) {
    assert.match(new Harness(plugin(method, decide)).run({}).reject.detail, detail);
  }
});

test('an admission accepts an event unchanged by returning true or nothing', () => {
  const [explicit, implicit] = [true, undefined].map((result) =>
    new Harness(plugin('admit', () => result)).run({ data: 1 }),
  );
  assert.equal(explicit.reject, undefined);
  assert.deepEqual(explicit, implicit);
});

test('data can be bytes', () => {
  const transform = plugin('transform', (event) => [{ data: event.body.slice(1) }], { body: true });
  const answer = new Harness(transform).run({ data_base64: btoa('xabc') });
  assert.equal(answer.outputs[0].data, 'abc');
});

test('a plugin sees the attributes that it wishes for', () => {
  const wishes = { attributes: ['type', 'subject'] };
  const filter = plugin(
    'matches',
    ({ attributes }) => 'subject' in attributes && !attributes.id,
    wishes,
  );
  assert.deepEqual(new Harness(filter).run({ type: 'order' }), { keep: true });
  const reads = plugin('matches', (event) => event.json());
  const { code, detail } = new Harness(reads).run({ data: 1 }).reject;
  assert.equal(code, 'uncaught_error');
  assert.match(detail, /does not wish for data/);
});

test('data that cannot be read rejects the event', () => {
  const reads = plugin('matches', (event) => event.json(), { body: true });
  const code = (event) => new Harness(reads).run(event).reject.code;
  assert.equal(code({ data_base64: btoa('\xff') }), 'invalid_data');
  assert.equal(code({ datacontenttype: 'text/plain', data: '{' }), 'invalid_data');
  assert.equal(code({}), 'no_data');
});

test('what a plugin throws fails the event', () => {
  const thrown = (error) => {
    const route = plugin('route', () => {
      throw error;
    });
    return new Harness(route).run({}).reject;
  };
  assert.deepEqual(thrown(new Reject('a', 'b')), { code: 'a', detail: 'b' });
  assert.deepEqual(thrown(new Retry('a', 'b')), { code: 'a', detail: 'b' });
  const mistake = { code: 'uncaught_error', detail: 'TypeError: c' };
  assert.deepEqual(thrown(new TypeError('c')), mistake);
});

test('an admission says where the fault is', () => {
  const admission = plugin('admit', (event) => event.object(), { body: true });
  const refused = new Harness(admission).run({ data: [] }).reject;
  assert.deepEqual([refused.code, refused.pointer], ['invalid_data', '/data']);
});

test('a destination that is not declared fails the event', () => {
  const router = plugin('route', () => ['asia']);
  const { reject } = new Harness(router, { destinations: ['eu'] }).run({});
  assert.equal(reject.code, 'unknown_destination');
  assert.deepEqual(new Harness(router).run({}), { to: ['asia'] });
});

test('a wrong configuration is refused with its place', () => {
  class Router {
    static description = description;
    constructor({ to }, destinations) {
      Problem.unlessDeclared('/to', to, destinations);
    }
    route() {}
  }
  const message = 'the subscription declares no destination "asia"; it has: eu, us';
  const setup = { config: { to: 'asia' }, destinations: ['eu', 'us'] };
  assert.throws(() => new Harness(Router, setup), [{ pointer: '/to', message }]);
});

test('a class that decides nothing is no plugin', () => {
  const silent = class {
    route() {}
  };
  assert.throws(() => new Harness(silent), /`static description/);
  assert.throws(() => new Harness(class {}), /methods matches, route, transform, handle, admit/);
});

test('a plugin remembers what events that succeeded have said', () => {
  class Counter {
    static description = description;
    wishes = { attributes: ['subject'] };
    handle({ attributes: { subject } }, state) {
      state.put(`last/${subject}`, { subject });
      const data = { count: state.add('count'), known: [...state.entries('last/')] };
      if (subject === 'bad') throw new Reject('bad', '');
      if (subject === 'text') state.add('last/text');
      return [{ data }];
    }
  }
  const counter = new Harness(Counter);
  const data = (subject) => counter.run({ subject }).outputs[0].data;
  assert.deepEqual(data('b'), { count: 1, known: [['last/b', { subject: 'b' }]] });
  assert.equal(counter.run({ subject: 'bad' }).reject.code, 'bad');
  assert.equal(counter.run({ subject: 'text' }).reject.code, 'no_number');
  const known = [
    ['last/a', { subject: 'a' }],
    ['last/b', { subject: 'b' }],
  ];
  assert.deepEqual(data('a'), { count: 2, known });
});

test('a plugin makes its state of that of another version, or keeps its own', () => {
  class Counter {
    static description = description;
    handle(_, state) {
      return [{ data: state.add('all') }];
    }
    migrate({ key, value, ttlMs }, state) {
      if (key === 'odd') throw new Reject('odd_key', key);
      state.add('all', value);
      assert.equal(ttlMs, undefined);
    }
  }
  const counter = new Harness(Counter);
  assert.deepEqual(counter.migrate({ a: 3, b: 4 }), { state: { all: 7 } });
  assert.equal(counter.migrate({ a: 1, odd: 1 }).reject.code, 'odd_key');
  assert.equal(counter.run({}).outputs[0].data, 8);
});

test('attributes become text, and values of a wrong type reject the event', () => {
  const run = (output) => new Harness(plugin('transform', () => [output])).run({});
  const attributes = { n: 5, yes: true, time: new Date(0), gone: undefined };
  const text = { n: '5', yes: 'true', time: '1970-01-01T00:00:00.000Z', gone: null };
  assert.deepEqual(run({ attributes }).outputs[0].attributes, text);
  assert.equal(run({ delayMs: 1.5 }).outputs[0].delay_ms, 2);
  assert.match(run({ attributes: { n: {} } }).reject.detail, /attribute n must be a string/);
  assert.match(run({ to: 'eu' }).reject.detail, /must be an array/);
  assert.match(run({ delayMs: NaN }).reject.detail, /delayMs/);
});

test('the media type decides how data is written', () => {
  const sent = (datacontenttype, output) => {
    const transform = plugin('transform', () => [output]);
    const { data, attributes } = new Harness(transform).run({ datacontenttype }).outputs[0];
    return [data, attributes.datacontenttype];
  };
  // The harness parses what is JSON, so the unquoted text 1 appears as a number.
  assert.deepEqual(sent('text/csv', { data: '1' }), [1, undefined]);
  assert.deepEqual(sent('application/a+json; x=1', { data: '1' }), ['1', undefined]);
  assert.deepEqual(sent(undefined, { data: '1' }), ['1', undefined]);
  const attributes = { datacontenttype: 'text/csv' };
  assert.deepEqual(sent('application/json', { data: '1', attributes }), [1, 'text/csv']);
  assert.deepEqual(sent('text/csv', { data: { a: 1 } }), [{ a: 1 }, 'application/json']);
  assert.deepEqual(sent('text/plain', { data: [], attributes }), [[], 'text/csv']);
});

test('timers fire in order, once, and not before their event', () => {
  class Reminder extends plugin('handle', (event, state) => {
    const { key, ms } = event.json();
    if (ms === undefined) state.cancelTimer(key);
    else state.setTimer(key, event.acceptedAt.getTime() + ms, { ms });
    return [];
  }, { body: true }) {
    onTimer(key, event) {
      return [{ data: [key, event.json().ms] }];
    }
  }
  const harness = new Harness(Reminder);
  const timers = [['b', 20], ['a', 5], ['a', 20], ['c', 10], ['d', 21], ['c']];
  for (const [key, ms] of timers) harness.run({ data: { key, ms } });
  assert.equal(harness.run({ data: { key: 'e', ms: 0 } }).reject.code, 'bad_time');
  const fired = (ms) => harness.advance(ms).map(({ outputs }) => outputs[0].data.join());
  assert.deepEqual([fired(19), fired(1), fired(100)], [[], ['a,20', 'b,20'], ['d,21']]);
});
