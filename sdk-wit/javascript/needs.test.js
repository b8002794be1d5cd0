// What the build adds to a plugin, and what it warns of.
import assert from 'node:assert/strict';
import { mkdir, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, test } from 'node:test';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { runInNewContext } from 'node:vm';
import { PRELUDE, bundle } from './src/bundle.js';
import { load } from './src/files.js';
import { globalsModule, hideFromTypeof, marking } from './src/globals.js';
import { needsOf } from './src/needs.js';

const scratch = await mkdtemp(join(tmpdir(), 'millrace-'));
after(() => rm(scratch, { recursive: true }));

/** Bundles `index.js`. `run` returns what it assigns to `result`, without Node.js's globals. */
async function project(files) {
  const root = await mkdtemp(join(scratch, 'project-'));
  for (const [path, content] of Object.entries(files)) {
    await mkdir(dirname(join(root, path)), { recursive: true });
    await writeFile(join(root, path), content);
  }
  // npm puts the SDK's packages beside the project's.
  await mkdir(join(root, 'node_modules'), { recursive: true });
  const events = fileURLToPath(new URL('node_modules/events', import.meta.url));
  await symlink(events, join(root, 'node_modules/events'));

  const entry = `import ${JSON.stringify(join(root, 'index.js'))};`;
  const out = join(root, 'out.js');
  const marked = await bundle(entry, root, out, { define: marking() });
  const needs = needsOf(marked, marked, false);

  async function run() {
    const { globals } = needs;
    const options = { define: marking(globals.hidden), prelude: await globalsModule(globals) };
    const imports = [...needs.polyfills, PRELUDE].map((name) => `import '${name}';`).join('');
    const { code } = await bundle(imports + entry, root, out, options);
    const ofEngine = `delete globalThis.Intl;
      Uint8Array.fromBase64 = (text) => Uint8Array.from(decode(text));`;
    const scope = { atob, btoa, decode: (text) => Buffer.from(text, 'base64') };
    return JSON.parse(
      runInNewContext(`${ofEngine}${hideFromTypeof(code)};JSON.stringify(result)`, scope),
    );
  }
  return { ...needs, root, run };
}

const TESTING_PACKAGE = {
  'node_modules/tester/index.js': `
    let events = 'none';
    try { events = typeof require('events'); } catch {}
    const bytes = typeof Buffer === 'undefined' ? 'plain' : Buffer.name;
    module.exports = [bytes, typeof process, events];`,
};

test('a package that tests for globals and modules gets none', async () => {
  const index = "import found from 'tester'; result = found;";
  const { globals, hasLoop, run } = await project({ ...TESTING_PACKAGE, 'index.js': index });
  assert.deepEqual([globals.hidden, globals.visible, hasLoop], [[], [], false]);
  assert.deepEqual(await run(), ['plain', 'undefined', 'none']);
});

test("one file's use of a global does not change the tests of another", async () => {
  const index = `import found from 'tester';
    result = [Buffer.from('a').toString('hex'), process.env.HOME ?? 'unset', ...found];`;
  const { run } = await project({ ...TESTING_PACKAGE, 'index.js': index });
  assert.deepEqual(await run(), ['61', 'unset', 'plain', 'undefined', 'none']);
});

test("a plugin's own polyfill wins", async () => {
  const index = "globalThis.Buffer = { from: () => 'own' }; result = Buffer.from('a');";
  assert.equal(await (await project({ 'index.js': index })).run(), 'own');
});

test('an import of a module of Node.js makes its globals visible', async () => {
  const index = "import { once } from 'events'; result = [typeof once, typeof globalThis.Buffer];";
  assert.deepEqual(await (await project({ 'index.js': index })).run(), ['function', 'function']);
});

test('a module that the sandbox lacks can be imported, and throws on use', async () => {
  const index = `import fs from 'fs'; import { Socket } from 'node:net';
    class Client extends Socket {}
    result = [() => fs.promises.readFile('a'), () => new Client()].map((use) => {
      try { use(); } catch (error) { return error.message.split(' of ')[0]; }
    });`;
  assert.deepEqual(await (await project({ 'index.js': index })).run(), [
    'plugins cannot use fs.promises.readFile',
    'plugins cannot use net.Socket',
  ]);
});

test('time zones are added only for code that names one', async () => {
  const expectations = {
    "new Intl.DateTimeFormat('en', { timeZone: zone })": true,
    "new Date().toLocaleString('en', { timeZone: 'Asia/Tokyo' })": true,
    "new Date().toLocaleString('en', { timeZone: 'UTC' })": false,
    "import 'aliased'": true,
    "import 'guesser'": false,
  };
  const packages = {
    'node_modules/aliased/index.js': "const Raw = Intl.DateTimeFormat; new Raw('en', { timeZone })",
    'node_modules/guesser/index.js':
      'try { zone = Intl.DateTimeFormat().resolvedOptions().timeZone; } catch {}',
  };
  for (const [index, hasZones] of Object.entries(expectations)) {
    const files = { 'index.js': index, ...packages };
    assert.equal((await project(files)).globals.hasZones, hasZones, index);
  }
});

test('the build warns of globals that the sandbox lacks, but not of local names', async () => {
  const { warnings } = await project({
    'index.js': "result = [fetch('a'), ((Blob) => Blob.size)(result), new Intl.NumberFormat()];",
  });
  assert.deepEqual(warnings, ['index.js uses fetch, which the sandbox lacks']);
});

test('packages share one warning, without the globals that they test for', async () => {
  const { warnings } = await project({
    'index.js': "import 'careful'; import 'lists'; import 'loader';",
    'node_modules/careful/index.js': "result = typeof Atomics === 'undefined' ? null : Atomics;",
    'node_modules/lists/index.js': 'result = [new Intl.ListFormat(), new Intl.NumberFormat()];',
    'node_modules/loader/index.js': 'result = () => new XMLHttpRequest();',
  });
  assert.deepEqual(
    warnings.map((warning) => warning.split('\n').slice(1)),
    [['  lists: Intl.ListFormat', '  loader: XMLHttpRequest']],
  );
});

test('a fallback for Intl stays, with a warning, until the plugin imports Intl', async () => {
  const index = "import form from 'plural'; result = form;";
  const plural = `export default typeof Intl === 'undefined' ? 'fallback'
    : [new Intl.NumberFormat().format(5), new Intl.PluralRules('pl').select(5)].join(' ');`;
  const files = { 'node_modules/plural/index.js': plural };

  const before = await project({ ...files, 'index.js': index });
  assert.equal(await before.run(), 'fallback');
  assert.match(before.warnings.join('\n'), /^plural can fail or give wrong results.*\/intl'`$/);

  const intl = JSON.stringify(fileURLToPath(import.meta.resolve('millrace-plugin/intl')));
  const mended = await project({ ...files, 'index.js': `${index} import ${intl};` });
  assert.deepEqual([await mended.run(), mended.warnings], ['5 many', []]);
});

test('a binary file is imported as bytes, by the build and by Node.js', async () => {
  const index = "import bytes from './a.bin'; result = [...bytes];";
  const { root, run } = await project({ 'index.js': index, 'a.bin': Buffer.of(0, 255) });
  assert.deepEqual(await run(), [0, 255]);

  const { source } = load(pathToFileURL(join(root, 'a.bin')).href, {}, assert.fail);
  const { default: bytes } = await import(`data:text/javascript,${encodeURIComponent(source)}`);
  assert.deepEqual(bytes, Uint8Array.of(0, 255));
});

test('native code fails the build with its cause', async () => {
  const files = { 'index.js': "import './addon.node';", 'addon.node': '' };
  await assert.rejects(project(files), /index\.js:1: this package has native code/);
});
