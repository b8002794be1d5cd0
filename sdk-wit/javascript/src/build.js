#!/usr/bin/env node
// Makes a component of a plugin: millrace-plugin [SOURCE] [COMPONENT]
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { componentize } from 'componentize-qjs';
import { lowerAsync } from './async/lower.js';
import { PRELUDE, bundle } from './bundle.js';
import { functionsOf, hasLookups, hasTimers, isAsync, methodOf, worldOf } from './component.js';
import { appendSourceDigest, readText } from './digest.js';
import { globalsModule, hideFromTypeof, marking } from './globals.js';
import { linkNative } from './link.js';
import { needsOf } from './needs.js';
import { LINE_TABLE, embedLineTable, lineTableOf } from './sourcemap.js';
import { logLines, setLineTable } from './stack.js';

/** The directory above a file that has the package.json, and so the `node_modules`. */
function packageOf(file) {
  const folder = dirname(file);
  if (existsSync(join(folder, 'package.json'))) return folder;
  if (folder === file) throw new Error('no package.json in this directory, nor above');
  return packageOf(folder);
}

/** The module that the component is made of. A plugin that remembers gets its state. */
function entry(Plugin, file, { polyfills, mayAwait, hasLoop }) {
  const state = "import * as store from 'millrace:plugin/state@0.1.0';";
  const timers = "import * as timers from 'millrace:plugin/timers@0.1.0';";
  const tables = "import * as tables from 'millrace:plugin/lookups@0.1.0';";
  const loop = `
    import { Loop } from './async/loop.js';
    const loop = new Loop(${isAsync(Plugin)});
    loop.setUp(() => {});`;
  return `
    import { finishBuild } from './quickjs.js';
    ${mayAwait ? "import './async/install.js';" : ''}
    ${polyfills.map((name) => `import '${name}';`).join('\n')}
    import '${PRELUDE}';
    ${methodOf(Plugin) === 'handle' ? state : 'const store = undefined;'}
    ${hasTimers(Plugin) ? timers : 'const timers = undefined;'}
    ${hasLookups(Plugin) ? tables : 'const tables = undefined;'}
    import { component } from './component.js';
    import Plugin from ${JSON.stringify(file)};
    ${hasLoop ? loop : 'const loop = undefined;'}
    export const { ${functionsOf(Plugin).join(', ')} } =
      component(Plugin, store, timers, tables, loop);
    finishBuild(${LINE_TABLE});`;
}

/** A world of the contract, with the random numbers and native code of `quickjs.js`. */
const wit = (world) => `
  package millrace:javascript;
  world plugin {
    include millrace:plugin/${world}@0.1.0;
    import wasi:random/insecure@0.2.0;
    import local:init/module-loader;
  }
  package wasi:random@0.2.0 {
    interface insecure {
      get-insecure-random-bytes: func(len: u64) -> list<u8>;
      get-insecure-random-u64: func() -> u64;
    }
  }`;

/** The WIT files of a plugin's component, by their paths. */
async function witFiles(Plugin) {
  // The engine imports all of a world. An unused interface would still need consent, and a broker
  // that knows it.
  let contract = await readText(new URL('../../wit/plugin.wit', import.meta.url));
  if (!hasTimers(Plugin)) contract = contract.replaceAll('import timers;', '');
  if (!hasLookups(Plugin)) contract = contract.replaceAll('import lookups;', '');

  return {
    'world.wit': wit(worldOf(Plugin)),
    'deps/plugin/plugin.wit': contract,
    'deps/native/native.wit': await readText(new URL('native.wit', import.meta.url)),
  };
}

/** Loads the plugin's class in Node.js, and finds out what the engine lacks for it. */
async function inspect(file, root, jsPath) {
  const contents = `export { default } from ${JSON.stringify(file)};`;
  const marked = await bundle(contents, root, jsPath, { isForNode: true, define: marking() });
  const whole = marked.usesNode
    ? await bundle(contents, root, jsPath, { define: marking() })
    : marked;

  await bundle(contents, root, jsPath, { isForNode: true });
  globalThis.self ??= globalThis;
  if (marked.usesNode) globalThis.require = createRequire(jsPath);
  const { default: Plugin } = await import(pathToFileURL(jsPath));

  return { Plugin, needs: needsOf(marked, whole, isAsync(Plugin)) };
}

/** The code that the engine loads, and its source map. */
async function bundleForEngine(contents, root, jsPath, { globals, mayAwait }) {
  const options = { define: marking(globals.hidden), prelude: await globalsModule(globals) };
  const { code, map } = await bundle(contents, root, jsPath, options);
  const bundled = { code: hideFromTypeof(code), map };
  return mayAwait ? lowerAsync(bundled) : bundled;
}

async function build(source, target, witPath) {
  const file = resolve(source);
  const root = packageOf(file);
  const jsPath = join(root, 'node_modules/.cache/millrace-plugin/bundle.mjs');
  const { Plugin, needs } = await inspect(file, root, jsPath);
  for (const warning of needs.warnings) console.error(`millrace-plugin: warning: ${warning}`);

  const { code, map } = await bundleForEngine(entry(Plugin, file, needs), root, jsPath, needs);
  const lineTable = lineTableOf(map);
  const jsSource = embedLineTable(code, lineTable);
  // For the stack trace of a module that throws while the engine loads it.
  setLineTable(lineTable);

  const wits = await witFiles(Plugin);
  for (const [path, text] of Object.entries(wits)) {
    await mkdir(dirname(join(witPath, path)), { recursive: true });
    await writeFile(join(witPath, path), text);
  }

  const options = { jsSource, world: 'plugin', sync: true };
  const { component } = await componentize({ ...options, jsPath, moduleRoot: root, witPath });
  const native = await readFile(new URL('native.wasm', import.meta.url));
  const inputs = { options, wits, native: native.toString('base64') };
  await writeFile(target, await appendSourceDigest(linkNative(component, native), inputs));
}

const [source = 'index.js', target = 'plugin.wasm'] = process.argv.slice(2);
const witPath = await mkdtemp(join(tmpdir(), 'millrace-plugin-'));
try {
  await build(source, target, witPath);
} catch (error) {
  console.error(`millrace-plugin: ${logLines(String(error.message)).join('\n')}`);
  process.exitCode = 1;
} finally {
  await rm(witPath, { recursive: true });
}
// A timer that the plugin has set while it loaded would keep Node.js running.
process.stderr.write('', () => process.exit());
