// Lookups as a plugin and its tests use them.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { lookups } from 'millrace-plugin';
import { Harness } from 'millrace-plugin/testing';

const PINNED = {
  customers: { rows: { '007': { plan: 'pro' }, 7: { plan: 'free' }, guest: null } },
  tiers: { rows: { '-1.5': 'debt', 9: 'middle', '010': 'high', '9007199254740993': 'huge' } },
  prefixes: { rows: { 10: 'ten', 9: 'nine', '\uffff': 'last unit', '😀': 'emoji' } },
  keys: { secrets: { email: 'Jefe' } },
};

/** A plugin whose output is the result of `use`. */
function pluginOf(use) {
  return class {
    static description = { name: 'test', version: '1.0.0', summary: 'A plugin for tests.' };
    static lookups = true;

    transform() {
      return [{ data: { result: use() } }];
    }
  };
}

const answerOf = (use) => new Harness(pluginOf(use), { lookups: PINNED }).run({});
const resultOf = (use) => answerOf(use).outputs[0].data.result;

test('get finds the row with exactly the key', () => {
  const get = (key) => resultOf(() => lookups.get('customers', key));
  assert.deepEqual(['007', 7, 7n].map(get), [{ plan: 'pro' }, { plan: 'free' }, { plan: 'free' }]);
  assert.equal(get('guest'), null);
  for (const key of ['07', 'constructor', null, undefined]) assert.equal(get(key), undefined);
});

test('floor compares decimal keys by their exact value', () => {
  const floor = (key) => resultOf(() => lookups.floor('tiers', key));
  assert.deepEqual([-1.5, -0.1, '9.99', 10].map(floor), ['debt', 'debt', 'middle', 'high']);
  assert.deepEqual(['9007199254740992', 9007199254740993n].map(floor), ['high', 'huge']);
  for (const key of [-2, 'ten', '1e3', '']) assert.equal(floor(key), undefined);
});

test('floor compares other keys by their bytes', () => {
  const floor = (key) => resultOf(() => lookups.floor('prefixes', key));
  assert.deepEqual([50, 95, '𐀀', '😁'].map(floor), ['ten', 'nine', 'last unit', 'emoji']);
  assert.equal(floor('0'), undefined);
});

test('hmac gives the second result of RFC 4231 for text and bytes', () => {
  const text = 'what do ya want for nothing?';
  const expected = '5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843';

  const { buffer } = new TextEncoder().encode(`_${text}`);
  for (const data of [text, new DataView(buffer, 1), buffer.slice(1)]) {
    const hex = resultOf(() => lookups.hmac('keys', 'email', data, 'hex'));
    assert.equal(hex, expected);
  }
  const bytes = resultOf(() => [...lookups.hmac('keys', 'email', text)]);
  assert.equal(Buffer.from(bytes).toString('hex'), expected);
});

test('a denied call fails the event, even if the plugin catches it', () => {
  const denials = [
    [() => lookups.get('orders', 'a'), /"orders" is not pinned/],
    [() => lookups.hmac('orders', 'a', ''), /"orders" is not pinned/],
    [() => lookups.get('keys', 'email'), /"keys" is secret/],
    [() => lookups.floor('keys', 'email'), /"keys" is secret/],
    [() => lookups.hmac('customers', '007', ''), /"customers" is a table/],
    [() => lookups.hmac('keys', 'phone', ''), /no secret "phone"/],
  ];
  for (const [call, detail] of denials) {
    const { reject } = answerOf(() => assert.throws(call));
    assert.equal(reject.code, 'plugin_denied');
    assert.match(reject.detail, detail);
  }
});

test('an argument of the wrong type is named', () => {
  const mistakes = [
    [() => lookups.get(1, 'a'), /name must be a string/],
    [() => lookups.get('customers', {}), /key must be a string or a number/],
    [() => lookups.hmac('keys', 'email', undefined), /must be a string or bytes/],
    [() => lookups.hmac('keys', 'email', '', 'base64'), /must be 'hex'/],
  ];
  for (const [call, detail] of mistakes) assert.match(answerOf(call).reject.detail, detail);

  const setup = { lookups: { customers: { a: 1 } } };
  assert.throws(() => new Harness(pluginOf(Date), setup), /either `rows` or `secrets`/);
});

test('a plugin that does not declare lookups is told what to add', () => {
  class Undeclared extends pluginOf(() => lookups.get('customers', '007')) {
    static lookups = false;
  }
  const { reject } = new Harness(Undeclared, { lookups: PINNED }).run({});
  assert.match(reject.detail, /add `static lookups = true;` to its class/);
});

test('each harness has its own lookups, from the constructor on', () => {
  class Rates extends pluginOf(() => lookups.get('rates', 'eur')) {
    first = lookups.get('rates', 'eur');
  }
  const setups = [1, 2].map((eur) => ({ lookups: { rates: { rows: { eur } } } }));
  const harnesses = setups.map((setup) => new Harness(Rates, setup));
  const rates = harnesses.map((harness) => harness.run({}).outputs[0].data.result);
  assert.deepEqual(rates, [1, 2]);

  assert.throws(() => new Harness(Rates), { code: 'plugin_denied' });
});
