// Bundles a plugin and its packages into a single ES module, since the engine can load only one.
import { readFile, realpath } from 'node:fs/promises';
import { isBuiltin } from 'node:module';
import { dirname, relative, resolve, sep } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import { SDK_PREFIX } from './stack.js';

const SDK_SOURCES = dirname(fileURLToPath(import.meta.url));

/** Polyfills for APIs that the engine lacks, each with a pattern for the names it defines. */
const POLYFILLS = {
  'core-js/stable/url/index.js': /\bURL(SearchParams)?\b/,
  'core-js/stable/structured-clone.js': /\bstructuredClone\b/,
  './locale.js': /\b(toLocale\w+|localeCompare)\b/,
};

/**
 * Returns the polyfills that this code may need. Others are left out to keep instances small.
 * @param {string} code
 */
export function polyfillsFor(code) {
  return Object.entries(POLYFILLS).flatMap(([name, usage]) => (usage.test(code) ? [name] : []));
}

/**
 * Writes a bundle. Returns its code and its source map, which are the same in any directory.
 * @param {string} contents The entry module. Its imports are resolved from this directory.
 * @param {string} root The plugin's directory.
 * @param {string} outfile
 */
export async function bundle(contents, root, outfile) {
  const realRoot = await realpath(root);
  const realOutfile = resolve(realRoot, relative(root, outfile));
  const { metafile } = await runEsbuild(contents, realRoot, realOutfile);

  // The code names each file in a comment, and some in the key of a wrapper function.
  let code = await readFile(outfile, 'utf8');
  for (const path of Object.keys(metafile.inputs)) {
    const name = portableName(resolve(realRoot, path), realRoot);
    if (name === path) continue;
    code = code.replaceAll(`// ${path}\n`, () => `// ${name}\n`);
    code = code.replaceAll(`  "${path}"(`, () => `  "${name}"(`);
  }

  /** @type {{sources: string[], mappings: string}} */
  const { sources, mappings } = JSON.parse(await readFile(`${outfile}.map`, 'utf8'));
  const mapFolder = dirname(realOutfile);
  const names = sources.map((url) => portableName(resolve(mapFolder, decodeURI(url)), realRoot));
  return { code, map: { sources: names, mappings } };
}

/**
 * Names a file regardless of where the project, its packages and the SDK are.
 * @param {string} file An absolute path.
 * @param {string} root The plugin's directory.
 */
function portableName(file, root) {
  if (file.endsWith('<stdin>')) return `${SDK_PREFIX}entry`;
  if (dirname(file) === SDK_SOURCES) return SDK_PREFIX + relative(SDK_SOURCES, file);

  const path = relative(root, file).replaceAll(sep, '/');
  return path.slice(Math.max(path.lastIndexOf('node_modules/'), 0));
}

/**
 * @param {string} contents
 * @param {string} root
 * @param {string} outfile
 * @returns {Promise<{metafile: {inputs: object}}>}
 */
async function runEsbuild(contents, root, outfile) {
  try {
    return await build({
      stdin: { contents, resolveDir: SDK_SOURCES },
      absWorkingDir: root,
      outfile,
      sourcemap: 'external',
      sourcesContent: false,
      metafile: true,
      bundle: true,
      format: 'esm',
      // The browser builds of packages do not import Node.js modules.
      platform: 'browser',
      // Compiles decorators and `using`, which the engine or Node.js may lack.
      target: 'es2023',
      define: { global: 'globalThis', 'process.env.NODE_ENV': '"production"' },
      external: ['millrace:*', 'wasi:*', 'local:*'],
      logLevel: 'silent',
    });
  } catch (error) {
    const { errors } = /** @type {{errors?: Message[]}} */ (error);
    throw errors ? new Error(errors.map(formatError).join('\n')) : error;
  }
}

/** @typedef {{text: string, location: {file: string, line: number} | null}} Message */

/**
 * Formats an esbuild error, and suggests a remedy if the plugin imports a Node.js module.
 * @param {Message} message
 */
function formatError({ text, location }) {
  const hasLocation = location && location.file !== '<stdin>';
  const prefix = hasLocation ? `${location.file}:${location.line}: ` : '';
  const [, name] = /^Could not resolve "(.+)"$/.exec(text) ?? [];
  if (!name || !isBuiltin(name)) return prefix + text;
  const remedy = 'use a package that works in browsers';
  return `${prefix}"${name}" is a module of Node.js, which plugins cannot use; ${remedy}`;
}
