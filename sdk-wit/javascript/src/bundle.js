// Joins a plugin and its packages into one ES module, which is all that the engine can load.
import { readFile } from 'node:fs/promises';
import { isBuiltin } from 'node:module';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';

/** Web APIs that the engine lacks, by the globals that they define. */
const POLYFILLS = {
  'core-js/stable/url/index.js': /\bURL(SearchParams)?\b/,
  'core-js/stable/structured-clone.js': /\bstructuredClone\b/,
};

/**
 * The polyfills that this code may need. Others are left out to keep instances small.
 * @param {string} code
 */
export function polyfillsFor(code) {
  return Object.entries(POLYFILLS).flatMap(([name, used]) => (used.test(code) ? [name] : []));
}

/**
 * Writes a bundle and returns its text.
 * @param {string} contents The entry module. Its imports are resolved from this directory.
 * @param {string} root The plugin's directory.
 * @param {string} outfile
 */
export async function bundle(contents, root, outfile) {
  try {
    await build({
      stdin: { contents, resolveDir: fileURLToPath(new URL('.', import.meta.url)) },
      absWorkingDir: root,
      outfile,
      bundle: true,
      format: 'esm',
      // The browser builds of packages need no modules of Node.js.
      platform: 'browser',
      // Compiles decorators and `using`, which the engine or Node.js may lack.
      target: 'es2023',
      define: { global: 'globalThis', 'process.env.NODE_ENV': '"production"' },
      external: ['millrace:*', 'wasi:*'],
      logLevel: 'silent',
    });
  } catch (error) {
    const { errors } = /** @type {{errors?: Message[]}} */ (error);
    throw errors ? new Error(errors.map(explained).join('\n')) : error;
  }
  return readFile(outfile, 'utf8');
}

/** @typedef {{text: string, location: {file: string, line: number} | null}} Message */

/** @param {Message} message */
function explained({ text, location }) {
  const isPlaced = location && location.file !== '<stdin>';
  const place = isPlaced ? `${location.file}:${location.line}: ` : '';
  const [, name] = /^Could not resolve "(.+)"$/.exec(text) ?? [];
  if (!name || !isBuiltin(name)) return place + text;
  const remedy = 'use a package that works in browsers';
  return `${place}"${name}" is a module of Node.js, which plugins cannot use; ${remedy}`;
}
