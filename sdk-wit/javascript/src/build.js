#!/usr/bin/env node
// Makes a component of a plugin: millrace-plugin [SOURCE] [COMPONENT]
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { componentize } from 'componentize-qjs';
import { bundle, polyfillsFor } from './bundle.js';
import { functionsOf, hasTimers, methodOf, worldOf } from './component.js';

/** The directory above a file that has the package.json, and so the `node_modules`. */
function packageOf(file) {
  const folder = dirname(file);
  if (existsSync(join(folder, 'package.json'))) return folder;
  if (folder === file) throw new Error('no package.json in this directory, nor above');
  return packageOf(folder);
}

/** The module that the component is made of. A plugin that remembers gets its state. */
function entry(Plugin, file, polyfills) {
  const state = "import * as store from 'millrace:plugin/state@0.1.0';";
  const timers = "import * as timers from 'millrace:plugin/timers@0.1.0';";
  return `
    import { finishBuild } from './quickjs.js';
    ${polyfills.map((name) => `import '${name}';`).join('\n')}
    ${methodOf(Plugin) === 'handle' ? state : 'const store = undefined;'}
    ${hasTimers(Plugin) ? timers : 'const timers = undefined;'}
    import { component } from './component.js';
    import Plugin from ${JSON.stringify(file)};
    export const { ${functionsOf(Plugin).join(', ')} } = component(Plugin, store, timers);
    finishBuild();`;
}

/** A world of the contract, with the random numbers that `quickjs.js` imports. */
const wit = (world) => `
  package millrace:javascript;
  world plugin {
    include millrace:plugin/${world}@0.1.0;
    import wasi:random/insecure@0.2.0;
  }
  package wasi:random@0.2.0 {
    interface insecure {
      get-insecure-random-bytes: func(len: u64) -> list<u8>;
      get-insecure-random-u64: func() -> u64;
    }
  }`;

async function build(source, target, witPath) {
  const file = resolve(source);
  const root = packageOf(file);
  // Stack traces refer to this file, so it stays.
  const jsPath = join(root, 'node_modules/.cache/millrace-plugin/bundle.mjs');
  const plugin = await bundle(`export { default } from ${JSON.stringify(file)};`, root, jsPath);
  globalThis.self ??= globalThis;
  const { default: Plugin } = await import(pathToFileURL(jsPath));
  const jsSource = await bundle(entry(Plugin, file, polyfillsFor(plugin)), root, jsPath);
  const contract = await readFile(new URL('../../wit/plugin.wit', import.meta.url), 'utf8');
  // The engine imports all of a world, and unused timers would still need consent and format 3.
  const used = hasTimers(Plugin) ? contract : contract.replaceAll('import timers;', '');
  await mkdir(join(witPath, 'deps/plugin'), { recursive: true });
  await writeFile(join(witPath, 'deps/plugin/plugin.wit'), used);
  await writeFile(join(witPath, 'world.wit'), wit(worldOf(Plugin)));
  const options = { jsSource, jsPath, moduleRoot: root, witPath, world: 'plugin', sync: true };
  const { component } = await componentize(options);
  await writeFile(target, component);
}

const [source = 'index.js', target = 'plugin.wasm'] = process.argv.slice(2);
const witPath = await mkdtemp(join(tmpdir(), 'millrace-plugin-'));
try {
  await build(source, target, witPath);
} catch (error) {
  console.error(`millrace-plugin: ${error.message}`);
  process.exitCode = 1;
} finally {
  await rm(witPath, { recursive: true });
}
