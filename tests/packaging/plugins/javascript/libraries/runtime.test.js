// Promises, the modules of Node.js and time zones in the real engine.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIKE_NODE } from './runtime.js';
import { dataOf, runInSandbox } from './sandbox.js';

const FAILURES = {
  never: ['unsettled_promise', /can never settle/],
  interval: ['unsettled_promise', /after 1000 timers/],
  forgotten: ['uncaught_error', /not awaited/],
  file: ['uncaught_error', /cannot use fs\.readFileSync/],
  cipher: ['uncaught_error', /cannot use crypto\.createCipheriv/],
  zone: ['uncaught_error', /Invalid time zone specified: Europe\/Nowhere/],
  memory: ['plugin_out_of_memory', /^(?!.*(panicked|bundle\.mjs)).*memory limit/s],
};

const subjects = [
  ...Object.keys(LIKE_NODE),
  ...['hour', 'leave', 'leaked', 'bytes'],
  ...Object.keys(FAILURES),
];
const cases = subjects.map((subject) => ({ event: { subject } }));
const { results } = runInSandbox('runtime.js', { cases });
const resultOf = (subject) => dataOf(results[subjects.indexOf(subject)]);

for (const [subject, check] of Object.entries(LIKE_NODE)) {
  test(`${subject} gives the result of Node.js`, async () => {
    assert.deepEqual(resultOf(subject), JSON.parse(JSON.stringify([await check()])));
  });
}

test('a timer fires at once, and the clock stands still', () => {
  assert.deepEqual(resultOf('hour'), [0]);
});

test("an event's timer does not fire in the next event", () => {
  assert.deepEqual([resultOf('leave'), resultOf('leaked')], [['left'], [0]]);
});

test('a part of a Buffer is sent as bytes', () => {
  assert.deepEqual(resultOf('bytes'), [1]);
});

for (const [subject, [code, detail]] of Object.entries(FAILURES)) {
  test(`the failure of ${subject} names its cause`, () => {
    assert.equal(resultOf(subject).reject.code, code);
    assert.match(resultOf(subject).reject.detail, detail);
  });
}
