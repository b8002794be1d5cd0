// What the build puts into a component.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { cp, mkdir, mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { readSections } from './src/link.js';

const SDK = fileURLToPath(new URL('.', import.meta.url));

// The class has no name, so the bundler makes one up, and `URL` adds a polyfill from the SDK's
// packages. Neither may bring in a directory's name.
const PLUGIN = `import limit from 'limit';
export default class {
  static description = { name: 'test', version: '1.0.0', summary: 'A plugin for tests.' };
  matches() { return new URL('a:b').href.length < limit; }
}`;

const scratch = await mkdtemp(join(tmpdir(), 'millrace-'));
after(() => rm(scratch, { recursive: true }));

/** Builds a project in a new directory, and returns its component. */
async function build(name, { source = PLUGIN, limit = 1, sdk = SDK } = {}) {
  const project = join(scratch, name);
  await mkdir(join(project, 'node_modules/limit'), { recursive: true });
  await writeFile(join(project, 'node_modules/limit/index.js'), `module.exports = ${limit};`);
  await writeFile(join(project, 'node_modules/limit/package.json'), '{}');
  await writeFile(join(project, 'package.json'), '{"type": "module"}');
  await writeFile(join(project, 'index.js'), source);

  await promisify(execFile)(process.execPath, [join(sdk, 'src/build.js')], { cwd: project });
  return readFile(join(project, 'plugin.wasm'));
}

function digestOf(component) {
  const { id, content } = readSections(component).at(-1);
  assert.equal(id, 0);
  assert.equal(content.toString('latin1', 1, 1 + content[0]), 'millrace-source-digest');

  const digest = content.toString('latin1', 1 + content[0]);
  assert.match(digest, /^[0-9a-f]{64}$/);
  return digest;
}

const original = await build('original');

test('the source digest is the same for another directory and copy of the SDK', async () => {
  const sdk = join(scratch, 'copy/javascript');
  for (const path of ['src', 'package.json', '../wit']) {
    await cp(join(SDK, path), join(sdk, path), { recursive: true });
  }
  await symlink(join(SDK, 'node_modules'), join(sdk, 'node_modules'));

  const source = PLUGIN.replaceAll('\n', '\r\n');
  assert.equal(digestOf(await build('deeper/änother one', { sdk, source })), digestOf(original));
});

test('the source digest changes with a dependency', async () => {
  assert.notEqual(digestOf(await build('dependency', { limit: 2 })), digestOf(original));
});

test('only a plugin that declares lookups imports them', async () => {
  const source = PLUGIN.replace('class {', 'class { static lookups = true;');
  const declaring = await build('lookups', { source });

  assert.ok(declaring.includes('millrace:plugin/lookups@0.1.0'));
  assert.ok(!original.includes('millrace:plugin/lookups'));
  assert.notEqual(digestOf(declaring), digestOf(original));
});

test('a module that throws in the engine fails the build with its file and line', async () => {
  const source = `${PLUGIN}\nconst answer = fetch.name;`;
  await assert.rejects(build('throwing', { source }), /fetch is not defined\n.*\(index\.js:6\)/);
});

test('a top-level await runs during the build, and its failure names the line', async () => {
  const source = `${PLUGIN.replace('matches()', 'async matches()')}
    const delay = await new Promise((resolve) => setTimeout(resolve, 5, 'awaited'));
    if (!globalThis.process) throw new Error(delay);`;
  await assert.rejects(build('awaiting', { source }), /awaited\n.*\(index\.js:7\)/);
});
