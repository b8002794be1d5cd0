// Async methods: the harness, and the loop that runs them in the sandbox.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleepOfNode } from 'node:timers/promises';
import { Reject } from 'millrace-plugin';
import { Harness } from 'millrace-plugin/testing';
import { Loop } from './src/async/loop.js';
import { Promise as Queued } from './src/async/promise.js';
import * as queue from './src/async/queue.js';

const description = { name: 'test', version: '1.0.0', summary: 'A plugin for tests.' };

const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
const queuedSleep = (ms, value) => new Queued((resolve) => queue.setTimeout(resolve, ms, value));

/** Returns the result of a call in the loop, or its error. */
const outcomeOf = (loop, call) =>
  loop.run(
    call,
    (result) => result,
    (error) => error,
  );

class Counter {
  static description = description;
  wishes = { attributes: ['subject'] };

  async handle({ attributes: { subject }, acceptedAt }, state) {
    const count = state.get('count') ?? 0;
    await sleep(3_600_000);
    state.put('count', count + 1);

    if (subject === 'bad') throw new Reject('bad', 'the event is bad');
    if (subject === 'never') await new Promise(() => {});
    if (subject === 'interval') await new Promise(() => setInterval(() => {}, 10));
    if (subject === 'remind') state.setTimer('key', acceptedAt.getTime() + 5);
    return [{ data: count + 1 }];
  }

  async onTimer(key) {
    return [{ data: await key }];
  }

  async migrate({ key, value }, state) {
    await sleepOfNode(3_600_000);
    state.put(key, value * 2);
  }
}

test('the harness awaits events in order, and undoes the failed ones', async () => {
  const harness = new Harness(Counter);
  const subjects = ['good', 'bad', 'never', 'interval', 'good'];
  const answers = await Promise.all(subjects.map((subject) => harness.run({ subject })));
  assert.deepEqual(
    answers.map(({ outputs, reject }) => reject?.code ?? outputs[0].data),
    [1, 'bad', 'unsettled_promise', 'unsettled_promise', 2],
  );
});

test('the harness awaits timers and migrations', async () => {
  const harness = new Harness(Counter);
  assert.deepEqual(await harness.migrate({ a: 1, b: 2 }), { state: { a: 2, b: 4 } });

  await harness.run({ subject: 'remind' });
  const [fired] = await harness.advance(5);
  assert.equal(fired.outputs[0].data, 'key');
});

test("a filter's promise counts by its value", async () => {
  class Filter {
    static description = description;
    matches() {
      return Promise.resolve(false);
    }
  }
  assert.deepEqual(await new Harness(Filter).run({}), { keep: false });
});

test('the loop fires timers in their order, after microtasks', () => {
  const steps = [];
  const call = () => {
    for (const ms of [20, 10]) queue.setTimeout(() => steps.push(ms), ms);
    Queued.resolve('promise').then((step) => steps.push(step));
    return Queued.all([queuedSleep(30, 'a'), { then: (resolve) => resolve('b') }]);
  };
  assert.deepEqual(outcomeOf(new Loop(true), call), ['a', 'b']);
  assert.deepEqual(steps, ['promise', 10, 20]);
});

test('the loop leaves nothing for the next event', () => {
  const loop = new Loop(true);
  const failing = () => {
    queue.setTimeout(() => assert.fail('a timer has leaked'), 5);
    Queued.reject(new Error('not awaited'));
  };
  assert.equal(outcomeOf(loop, failing).message, 'not awaited');
  assert.equal(outcomeOf(loop, () => queuedSleep(10, 'next')), 'next');
  assert.equal(outcomeOf(loop, () => new Queued(() => {})).code, 'unsettled_promise');
});

test("the setup's promises settle for a method that returns a promise", () => {
  for (const isAsync of [true, false]) {
    const loop = new Loop(isAsync);
    let ready;
    loop.setUp(() => (ready = queuedSleep(5, 'ready')));
    assert.equal(outcomeOf(loop, () => ready), 'ready');
  }
});

test('the callbacks of a synchronous method do not run, and are warned of once', (context) => {
  const warn = context.mock.method(console, 'warn', () => {});
  const loop = new Loop(false);
  let count = 0;
  const call = () => {
    Queued.resolve().then(() => count++);
    return count;
  };
  assert.deepEqual([outcomeOf(loop, call), outcomeOf(loop, call)], [0, 0]);
  assert.equal(warn.mock.callCount(), 1);
});
