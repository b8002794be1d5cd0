// Bundles a plugin and its packages into a single ES module, since the engine can load only one.
import { readFile } from 'node:fs/promises';
import { isBuiltin } from 'node:module';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';

/** Polyfills for web APIs that the engine lacks, each with a pattern for the globals it defines. */
const POLYFILLS = {
  'core-js/stable/url/index.js': /\bURL(SearchParams)?\b/,
  'core-js/stable/structured-clone.js': /\bstructuredClone\b/,
};

/**
 * Returns the polyfills that this code may need. Others are left out to keep instances small.
 * @param {string} code
 */
export function polyfillsFor(code) {
  return Object.entries(POLYFILLS).flatMap(([name, usage]) => (usage.test(code) ? [name] : []));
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
      // The browser builds of packages do not import Node.js modules.
      platform: 'browser',
      // Compiles decorators and `using`, which the engine or Node.js may lack.
      target: 'es2023',
      define: { global: 'globalThis', 'process.env.NODE_ENV': '"production"' },
      external: ['millrace:*', 'wasi:*'],
      logLevel: 'silent',
    });
  } catch (error) {
    const { errors } = /** @type {{errors?: Message[]}} */ (error);
    throw errors ? new Error(errors.map(formatError).join('\n')) : error;
  }
  return readFile(outfile, 'utf8');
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
