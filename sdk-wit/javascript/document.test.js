// Reading and editing data by path. Node.js runs the same native code as the sandbox.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { Harness } from 'millrace-plugin/testing';
import { Document, toDocument } from './src/document.js';

// The Python SDK runs these cases, too.
const CASES = JSON.parse(readFileSync(new URL('document.cases.json', import.meta.url), 'utf8'));

const NAMES = ['a', 'b', '0', '', 'a.b', 'a/b', 'q"\\', 'é😀', '\n', '\ud800', 'a long name'];
const SCALARS = ['0', '-7', '19.90', '1E+40', '12345678901234567890', 'true', 'false', 'null'];
const SPACES = ['', '', '', ' ', '\n\t', '\r '];
const DAMAGE = [...Buffer.from('{}[]",:\\ \x00\x1f\x0c\xff\xc30-+.eux', 'latin1')];

const documentOf = (text) => toDocument(Buffer.from(text));
const textOf = (data) => Buffer.from(Document.bytesOf(data)).toString();

function run(transform, event) {
  class Plugin {
    static description = { name: 'test', version: '1.0.0', summary: 'A plugin for tests.' };
    wishes = { body: true };
    transform(event) {
      return transform(event);
    }
  }
  return new Harness(Plugin).run(event);
}

/** Generates JSON with white space and duplicate names, and paths into it. */
class Generator {
  constructor(seed) {
    this.state = seed;
  }

  below(limit) {
    this.state = (Math.imul(this.state, 1664525) + 1013904223) >>> 0;
    return Math.floor((this.state / 2 ** 32) * limit);
  }

  pick(choices) {
    return choices[this.below(choices.length)];
  }

  padded(text) {
    return this.pick(SPACES) + text + this.pick(SPACES);
  }

  string() {
    const value = this.pick(NAMES);
    if (this.below(4) > 0) return JSON.stringify(value).replaceAll('/', '\\/');

    const escape = (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`;
    return `"${value.split('').map(escape).join('')}"`;
  }

  value(depth, kind = this.pick(depth > 0 ? '{{[s0' : 's0')) {
    if (kind === 's') return this.padded(this.string());
    if (kind === '0') return this.padded(this.pick(SCALARS));

    const name = () => (kind === '{' ? `${this.padded(this.string())}:` : '');
    const entries = Array.from({ length: this.below(5) }, () => name() + this.value(depth - 1));
    return this.padded(kind + this.padded(entries.join(',')) + (kind === '{' ? '}' : ']'));
  }

  /** Mostly follows `value`. */
  path(value, length = 1 + this.below(3)) {
    if (length === 0) return [];

    const names = suits(value, '') ? Object.keys(value) : [];
    let step = this.pick(names.length > 0 && this.below(5) > 0 ? names : [...NAMES, 0, 0, 1, -1]);
    if (Array.isArray(value)) step = this.below(2 * value.length + 3) - value.length - 1;
    return [step, ...this.path(parsedGet(value, [step]), length - 1)];
  }
}

function suits(value, step) {
  if (typeof value !== 'object' || value === null) return false;
  return Array.isArray(value) === (typeof step === 'number');
}

function parsedGet(value, [step, ...rest]) {
  if (step === undefined) return value;
  if (!suits(value, step)) return undefined;
  return parsedGet(Array.isArray(value) ? value.at(step) : value[step], rest);
}

/** Returns an edited copy of `parent`, or `undefined` if the path does not suit it. */
function parsedSet(parent, [step, ...rest], value) {
  if (step === undefined) return value;
  if (parent === undefined) parent = typeof step === 'string' ? {} : [];
  if (!suits(parent, step)) return undefined;

  const child = parsedSet(parsedGet(parent, [step]), rest, value);
  if (child === undefined) return undefined;
  if (typeof step === 'string') return { ...parent, [step]: child };
  return step < -parent.length || step > parent.length
    ? undefined
    : parent.toSpliced(step, 1, child);
}

/** Makes the same edit in both, and returns the edited `parsed`. */
function edit(generator, data, parsed) {
  const path = generator.path(parsed);
  const oldValue = parsedGet(parsed, path);
  assert.deepEqual(data.get(path), oldValue);
  assert.equal(data.has(path), oldValue !== undefined);

  if (generator.below(2) === 0) {
    data.remove(path);
    if (oldValue === undefined) return parsed;

    const parent = parsedGet(parsed, path.slice(0, -1));
    if (Array.isArray(parent)) parent.splice(path.at(-1), 1);
    else delete parent[path.at(-1)];
    return parsed;
  }

  const value = JSON.parse(generator.value(1));
  const edited = parsedSet(parsed, path, value);
  if (edited === undefined) assert.throws(() => data.set(path, value), { code: 'invalid_data' });
  else data.set(path, value);
  return edited ?? parsed;
}

function isJson(bytes) {
  try {
    JSON.parse(new TextDecoder('utf-8', { fatal: true }).decode(bytes));
    return true;
  } catch {
    return false;
  }
}

test('edits of a document equal those of the parsed data', () => {
  const generator = new Generator(1);
  for (let round = 0; round < 2000; round++) {
    const text = generator.value(3, generator.pick('{{['));
    const data = documentOf(text);

    let parsed = JSON.parse(text);
    for (let count = 0; count < 5; count++) {
      parsed = edit(generator, data, parsed);
      assert.deepEqual(JSON.parse(textOf(data)), parsed, text);
    }
  }
});

test('a document takes exactly what the parser takes', () => {
  const generator = new Generator(2);
  for (let round = 0; round < 10_000; round++) {
    const bytes = [...Buffer.from(generator.value(2))];
    const addition = generator.below(2) === 0 ? [] : [generator.pick(DAMAGE)];
    bytes.splice(generator.below(bytes.length), generator.below(2), ...addition);

    const damaged = Buffer.from(bytes);
    assert.equal(Boolean(toDocument(damaged)), isJson(damaged), damaged.toString());
  }
});

test('an edit drops duplicates, and keeps other bytes', () => {
  for (const [text, args, expected] of CASES.edits) {
    const data = documentOf(text);
    if (args.length === 1) data.remove(...args);
    else data.set(...args);
    assert.equal(textOf(data), expected);
  }
});

test('a path that cannot be set rejects the event', () => {
  for (const [text, path, pointer, message] of CASES.obstacles) {
    const expected = { name: 'Reject', code: 'invalid_data', message, pointer };
    assert.throws(() => documentOf(text).set(path, 1), expected);
  }
});

test('data that is not JSON rejects the event', () => {
  const code = (event) => run((event) => [{ data: event.document() }], event).reject.code;

  assert.equal(code({}), 'no_data');
  for (const body of [...CASES.invalid, [34, 0xff, 34]]) {
    assert.equal(code({ data_base64: Buffer.from(body).toString('base64') }), 'invalid_data');
  }
});

test('a missing value differs from null', () => {
  const data = documentOf('[{}, [], "", -1, true, false, null]');
  const types = ['object', 'array', 'string', 'number', 'boolean', 'boolean', 'null', undefined];
  assert.deepEqual(
    types.map((_, index) => data.typeOf([index])),
    types,
  );
  assert.deepEqual([data.get([6]), data.get([7])], [null, undefined]);
});

test('a document may have any depth, and a byte order mark', () => {
  const deep = '['.repeat(100_000) + ']'.repeat(100_000);
  assert.equal(documentOf(`\ufeff{"deep":${deep},"id":7}`).get(['id']), 7);
});

test('wrong arguments throw', () => {
  const data = documentOf('{}');
  for (const path of ['a.b', [undefined], [1.5], [true]]) {
    assert.throws(() => data.remove(path), /a path is an array/);
  }
  assert.throws(() => data.remove([]), /must not be empty/);
  for (const value of [undefined, () => 1, new Map()]) {
    assert.throws(() => data.set(['a'], value), /the value for \/data\/a has no JSON form/);
  }
});

test('a document in place of an output fails the event', (context) => {
  context.mock.method(console, 'error', () => {});
  const { reject } = run((event) => [event.document()], { data: {} });
  assert.match(reject.detail, /is of type Document/);
});

test('an output with a document may have other fields', () => {
  function transform(event) {
    const data = event.document();
    return [{ data }, { data, to: ['eu'] }];
  }

  assert.deepEqual(run(transform, { data: [1] }).outputs, [
    { to: [], attributes: {}, data: [1] },
    { to: ['eu'], attributes: {}, data: [1] },
  ]);
});

test('each document is a copy, and is sent as JSON', () => {
  function transform(event) {
    const edited = event.document();
    edited.remove(['a']);
    return [{ data: edited }, { data: { order: event.document() } }];
  }

  const { outputs } = run(transform, { data: '{"a":1}', datacontenttype: 'text/plain' });
  assert.deepEqual([outputs[0].data, outputs[1].data], [{}, { order: { a: 1 } }]);
  assert.deepEqual(outputs[0].attributes, { datacontenttype: 'application/json' });
});
