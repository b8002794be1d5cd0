// What only the real engine shows of the JavaScript SDK. `run` uploads `plugin.js` first.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { LOCALE_SAMPLES } from './locale.js';
import { TEXT_SAMPLES } from './text.js';

const PLUGIN_URL = `${process.env.MILLRACE_SERVER}/v1/plugins/engine/versions/1.0.0`;

// Consecutive ids, which are all the same double.
const [A, B, C] = ['1234567890123456789', '1234567890123456790', '1234567890123456791'];
const ROUNDED = '1234567890123456800';

const item = (id, sku) => `{"id":${id},"sku":"${sku}"}`;
const ITEMS = `[${item(A, 'a')},${item(B, 'b')},${item(C, 'c')}]`;

/** Runs expressions, each on its data. The data in the results stays JSON text. */
async function trial(cases, config = '{}') {
  const events = cases.map(([subject, data = '']) => ({
    event: { subject, data_base64: Buffer.from(data).toString('base64') },
  }));
  const response = await fetch(`${PLUGIN_URL}/try`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: `{"config": ${config}, "cases": ${JSON.stringify(events)}}`,
  });

  const text = await response.text();
  assert.equal(response.status, 200, text);

  // Parsing the data would round its numbers.
  const quoted = text.replace(/(?<="data":).*?(?=\}\]\},"fuel")/gs, (data) => JSON.stringify(data));
  return JSON.parse(quoted).results;
}

/** Returns the JSON text that an expression gives, or why it failed. */
async function evaluate(expression, data, config) {
  const [{ answer }] = await trial([[expression, data]], config);
  return answer.outputs?.[0].data ?? answer;
}

/** Checks the output of each edit, which is a function of the parsed data. */
async function assertEdits(edits) {
  for (const [input, edit, expected = input] of edits) {
    assert.equal(await evaluate(`(${edit})(event.json())`, input), expected, edit);
  }
}

test('text and locale functions give the results of Node.js', async () => {
  const differences = [];
  for (const [name, sample] of Object.entries({ ...TEXT_SAMPLES, ...LOCALE_SAMPLES })) {
    const engine = await evaluate(`SAMPLES[${JSON.stringify(name)}]()`);
    const node = JSON.stringify(sample());
    if (engine !== node) differences.push({ name, engine, node });
  }
  assert.deepEqual(differences, []);
});

test('text functions give the same results while the build loads a module', async () => {
  const expected = Object.values(TEXT_SAMPLES).map((sample) => sample());
  assert.equal(await evaluate('RESULTS_OF_BUILD'), JSON.stringify(expected));
});

test('an encoding, locale, time zone or option that cannot be honoured throws', async () => {
  const errors = {
    "new TextDecoder('shift_jis')": /cannot decode "shift_jis"; they support utf-8/,
    "(1).toLocaleString('de')": /the locale 'de'/,
    "new Date(0).toLocaleDateString('en-GB')": /the locale 'en-GB'/,
    "new Date(0).toLocaleString('en', {timeZone: 'Europe/Berlin'})": /zone 'Europe\/Berlin'/,
    "new Date(0).toLocaleString('en', {year: 'numeric', day: 'numeric'})": /skips the month/,
    "(1).toLocaleString('en', {style: 'unit', unit: 'liter'})": /style: 'unit'/,
    "'a'.localeCompare('b', 'sv')": /the locale 'sv'/,
    "'i'.toLocaleUpperCase('tr')": /the locale 'tr'/,
  };
  for (const [expression, detail] of Object.entries(errors)) {
    assert.match((await evaluate(expression)).reject.detail, detail);
  }
});

test('data loses its byte order mark, and must be UTF-8', async () => {
  assert.equal(await evaluate('[event.text()]', '\ufeffé'), '["é"]');
  assert.equal(await evaluate('event.json()', '\ufeff[1.0]'), '[1.0]');
  for (const read of ['event.text()', 'event.json()']) {
    assert.equal((await evaluate(read, [34, 0xff, 34])).reject.code, 'invalid_data');
  }
});

test('untouched numbers keep their digits, however they are copied', async () => {
  const floats = '[19.90,1.0,1E3,1e-7,0.00000010,-0,-0.0,0.10000000000000000001,1e-999,2.5]';
  const order = `{"id":${A},"big":-${A}${A},"a\\"b":{"c":[${floats},{"d":5.0,"e":5}]},"s":"1.0"}`;
  await assertEdits([
    [order, 'data => data'],
    [order, 'data => ({ ...data })'],
    [order, 'data => JSON.parse(JSON.stringify(data))'],
    [A, 'id => id'],
    ['{ "pr\\u00e9" : 1.50 }', 'data => data', '{"pré":1.50}'],
    [`{"id":${A}}`, 'data => ({ order: { key: data.id } })', `{"order":{"key":${A}}}`],
    [`{"id":${A}}`, 'data => [typeof data.id, `${data.id}`]', `["number","${ROUNDED}"]`],
  ]);
});

test('changed and computed numbers get no foreign digits', async () => {
  await assertEdits([
    ['{"price":19.90}', 'data => ({ price: data.price * 2 })', '{"price":39.8}'],
    ['{"weight":1.0}', 'data => ({ ...data, count: 1 })', '{"weight":1.0,"count":1}'],
    ['{"a":[1.0]}', 'data => ({ ...data, b: [1] })', '{"a":[1.0],"b":[1]}'],
    // The broker reports data as text if a number is too large for a double.
    ['{"a":1e400,"b":-2E400}', 'data => data', JSON.stringify('{"a":1e400,"b":-2E400}')],
    ['{"a":1e400}', 'data => ({ a: null, b: 1 / 0 })', '{"a":null,"b":null}'],
    ['{"a":1.0,"a":2}', 'data => data', '{"a":2}'],
  ]);

  const [, next] = await trial([['event.json()', '{"a":1.0}'], ['{ a: 1 }']]);
  assert.equal(next.answer.outputs[0].data, '{"a":1}');
});

test('numbers that are read from a document keep their digits', async () => {
  const parties = `{"from":{"id":${A}},"to":{"id":${B}}}`;
  const edits = [
    [`{ "id": ${A}, "s": 1, "p": 1.0 }`, "data.remove(['s'])", `{ "id": ${A}, "p": 1.0 }`],
    [`{"id":${A}}`, "data.set(['key'], data.get(['id']))", `{"id":${A},"key":${A}}`],
    ['{"p":1.50}', "data.set(['a', 'p'], data.get(['p']))", '{"p":1.50,"a":{"p":1.50}}'],
    ['{"w":1.0}', "data.set(['n'], data.get(['w']) * 1)", '{"w":1.0,"n":1}'],
    ['{"a":1e400}', "data.set(['a'], data.get(['a']))", JSON.stringify('{"a":1e400}')],
    ['{"p":1.50}', "data = { p: data.get(['p']) }", '{"p":1.50}'],
    [parties, 'data = { order: data }', `{"order":${parties}}`],
    [
      parties,
      "data = { to: { id: data.get(['to', 'id']) }, from: { id: data.get(['from', 'id']) } }",
      `{"to":{"id":${B}},"from":{"id":${A}}}`,
    ],
  ];
  for (const [input, edit, expected] of edits) {
    const expression = `(data => (${edit}, data))(event.document())`;
    assert.equal(await evaluate(expression, input), expected, edit);
  }
  assert.equal((await evaluate('event.document()', '{"a":1')).reject.code, 'invalid_data');
});

test('ids with the same double stay with their items', async () => {
  const parties = `{"from":{"id":${A}},"to":{"id":${B}}}`;
  const nested = (id, sku) => `{"sku":"${sku}","ref":{"ids":[${id},${C}]}}`;
  const steps = (...names) => `[${[A, B, C].map((id, at) => item(id, names[at]))}]`;
  await assertEdits([
    [`{"id":${A},"parent":${B},"all":[${C},${A},${B}]}`, 'data => ({ ...data })'],
    [`[${A},{"id":${B},"":${C}}]`, 'data => data'],
    [ITEMS, 'items => items.slice(1)', `[${item(B, 'b')},${item(C, 'c')}]`],
    [ITEMS, 'items => items.reverse()', `[${item(C, 'c')},${item(B, 'b')},${item(A, 'a')}]`],
    [ITEMS, 'items => ({ ...items[1], n: 1 })', `{"id":${B},"sku":"b","n":1}`],
    [ITEMS, 'items => items.map(({ id }) => ({ id }))', `[{"id":${A}},{"id":${B}},{"id":${C}}]`],
    [ITEMS, 'items => items.map(({ id }) => id)', `[${A},${B},${C}]`],
    [parties, '({ from, to }) => ({ to, from })', `{"to":{"id":${B}},"from":{"id":${A}}}`],
    [`[${nested(A, 'a')},${nested(B, 'b')}]`, 'items => [items[1]]', `[${nested(B, 'b')}]`],
    [`{"new":${ITEMS},"old":${ITEMS}}`, 'data => data.new.slice(2)', `[${item(C, 'c')}]`],
    // These edits make items look like their neighbours.
    [ITEMS, "items => items.map((item) => ({ ...item, sku: 'b' }))", steps('b', 'b', 'b')],
    [ITEMS, "items => items.map(({ id }, at) => ({ id, sku: 'bcd'[at] }))", steps('b', 'c', 'd')],
    // Nothing tells which one is left, and another id would be worse than a rounded one.
    [`[${A},${B}]`, 'ids => ids.slice(1)', `[${ROUNDED}]`],
  ]);
});

test('state, configuration and attributes keep digits, too', async () => {
  const data = `{"id":${A},"price":1.50}`;
  const [stored, loaded] = await trial([
    ["[state.put('order', event.json()), attributes.key = event.json().id]", data],
    ["state.get('order')"],
  ]);
  assert.equal(stored.answer.outputs[0].attributes.key, A);
  assert.equal(loaded.answer.outputs[0].data, data);

  const merged = await evaluate('{ ...config, ...event.json() }', '{"n":2.0}', `{"tenant":${B}}`);
  assert.equal(merged, `{"tenant":${B},"n":2.0}`);
});

test('JSON is converted and its digits are kept by native code', async () => {
  const lines = [...'abcdef'].map((sku, at) => ({ sku, price: at + 0.25, tags: ['a', 'b'] }));
  const order = `{"id":${A},"lines":${JSON.stringify(lines)},"note":"${'n'.repeat(700)}"}`;

  const [, small, large] = await trial(['0', '1', order].map((data) => ['event.json()', data]));
  // Fuel is the same on every machine. Conversions in JavaScript would double it.
  const fuel = large.fuel - small.fuel;
  assert.ok(fuel < 600_000, `a kilobyte took ${fuel} fuel`);
});

test("a stack trace names the plugin's file and line, with a line for each frame", async () => {
  const source = readFileSync(new URL('plugin.js', import.meta.url), 'utf8').split('\n');
  const lineOf = (code) => source.findIndex((line) => line.includes(code)) + 1;

  const response = await fetch(`${PLUGIN_URL}/try`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ cases: [{ event: { subject: 'fail()', data_base64: '' } }] }),
  });
  const { printed } = await response.json();
  // `<input>` is the evaluated expression.
  const lines = printed.lines.map(({ text }) => text).filter((text) => !text.includes('<input>'));
  assert.deepEqual(lines.slice(-3), [
    'RangeError: this failure is intended',
    `    at fail (plugin.js:${lineOf('throw new RangeError')})`,
    `    at handle (plugin.js:${lineOf('data: evaluate(')})`,
  ]);
});
