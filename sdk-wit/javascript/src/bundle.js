// Bundles a plugin and its packages into a single ES module, since the engine can load only one.
import { existsSync } from 'node:fs';
import { readFile, realpath } from 'node:fs/promises';
import { dirname, relative, resolve, sep } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import { isDataFile } from './files.js';
import { nodeModules } from './modules.js';
import { SDK_PREFIX } from './stack.js';

const SDK_SOURCES = dirname(fileURLToPath(import.meta.url));

/** The name by which the entry module imports `Options.prelude`. */
export const PRELUDE = 'millrace-plugin:prelude';

/**
 * @typedef {object} Options
 * @property {boolean} [isForNode] Whether Node.js runs the bundle, with its own modules.
 * @property {Record<string, string>} [define] New names for free variables.
 * @property {string} [prelude] A module that must run before the plugin's modules.
 */

/**
 * Writes a bundle. Returns its code and its source map, which are the same in any directory.
 * @param {string} contents The entry module. Its imports are resolved from this directory.
 * @param {string} root The plugin's directory.
 * @param {string} outfile
 * @param {Options} options
 */
export async function bundle(contents, root, outfile, options = {}) {
  const realRoot = await realpath(root);
  const realOutfile = resolve(realRoot, relative(root, outfile));
  /** @type {Set<string>} */
  const supplied = new Set();
  const plugins = [nodeModules(realRoot, supplied, Boolean(options.isForNode)), loaders(options)];
  const { metafile } = await runEsbuild(contents, realRoot, realOutfile, { ...options, plugins });

  // The code names each file in a comment, and some in the key of a wrapper function.
  let code = await readFile(outfile, 'utf8');
  const files = splitByFile(code, metafile.inputs, realRoot);
  for (const path of Object.keys(metafile.inputs)) {
    const name = portableName(resolve(realRoot, path), realRoot);
    if (name === path) continue;
    code = code.replaceAll(`// ${path}\n`, () => `// ${name}\n`);
    code = code.replaceAll(`  "${path}"(`, () => `  "${name}"(`);
  }

  /** @type {{sources: string[], names: string[], mappings: string}} */
  const map = JSON.parse(await readFile(`${outfile}.map`, 'utf8'));
  const mapFolder = dirname(realOutfile);
  const paths = map.sources.map((url) => resolve(mapFolder, decodeURI(url)));
  const sources = paths.map((path) => portableName(path, realRoot));
  return { code, map: { ...map, sources }, files, usesNode: supplied.size > 0 };
}

/**
 * Returns one of the SDK's modules with its packages, as short CommonJS code.
 * @param {string} path
 * @returns {Promise<string>}
 */
export async function minified(path) {
  const { outputFiles } = await build({
    entryPoints: [resolve(SDK_SOURCES, path)],
    bundle: true,
    format: 'cjs',
    minify: true,
    write: false,
    logLevel: 'silent',
  }).catch(throwReadably);
  return outputFiles[0].text;
}

/**
 * Returns the code that each file has in a bundle.
 * @param {string} code
 * @param {object} inputs Has the paths of the files as its keys.
 * @param {string} root
 */
function splitByFile(code, inputs, root) {
  /** @type {Map<string, string>} */
  const codeByPath = new Map();
  let path = '<stdin>';
  for (const piece of code.split(/^(?=\/\/ )/m)) {
    const comment = piece.slice('// '.length, piece.indexOf('\n'));
    if (Object.hasOwn(inputs, comment)) path = comment;
    codeByPath.set(path, (codeByPath.get(path) ?? '') + piece.slice(piece.indexOf('\n')));
  }
  return [...codeByPath].map(([file, text]) => ({
    name: portableName(resolve(root, file), root),
    code: text,
  }));
}

/**
 * Returns a plugin for esbuild that loads the prelude and binary files.
 * @param {Options} options
 */
function loaders({ prelude }) {
  /** @param {any} bundler */
  function setup(bundler) {
    const preludePath = resolve(SDK_SOURCES, 'prelude');
    bundler.onResolve({ filter: new RegExp(`^${PRELUDE}$`) }, () => ({ path: preludePath }));

    bundler.onLoad({ filter: /./, namespace: 'file' }, async (/** @type {any} */ file) => {
      if (file.path === preludePath) return { contents: prelude };
      // esbuild also asks for the files that a package disables for browsers.
      if (!existsSync(file.path)) return undefined;
      if (file.path.endsWith('.node')) {
        return { errors: [{ text: 'this package has native code, which plugins cannot run' }] };
      }

      const hasLoader = file.path.endsWith('.txt') || file.with.type;
      if (hasLoader || !isDataFile(file.path)) return undefined;
      return { contents: await readFile(file.path), loader: 'binary' };
    });
  }
  return { name: 'loaders', setup };
}

/**
 * Names a file regardless of where the project, its packages and the SDK are.
 * @param {string} file An absolute path.
 * @param {string} root The plugin's directory.
 */
function portableName(file, root) {
  if (file.endsWith('<stdin>')) return `${SDK_PREFIX}entry`;
  if (file.startsWith(SDK_SOURCES + sep)) {
    return SDK_PREFIX + relative(SDK_SOURCES, file).replaceAll(sep, '/');
  }

  const path = relative(root, file).replaceAll(sep, '/');
  return path.slice(Math.max(path.lastIndexOf('node_modules/'), 0));
}

/**
 * @param {string} contents
 * @param {string} root
 * @param {string} outfile
 * @param {Options & {plugins: any[]}} options
 * @returns {Promise<{metafile?: any}>}
 */
async function runEsbuild(contents, root, outfile, { isForNode, define, plugins }) {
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
      supported: { 'from-base64': !isForNode },
      define: { ...define, global: 'globalThis', 'process.env.NODE_ENV': '"production"' },
      plugins,
      external: ['millrace:*', 'wasi:*', 'local:*'],
      logLevel: 'silent',
    });
  } catch (error) {
    return throwReadably(error);
  }
}

/**
 * @param {unknown} error
 * @returns {never}
 */
function throwReadably(error) {
  const { errors } = /** @type {{errors?: Message[]}} */ (error);
  throw errors ? new Error(errors.map(formatError).join('\n')) : error;
}

/** @typedef {{text: string, location: {file: string, line: number} | null}} Message */

/**
 * Formats an esbuild error, and suggests a remedy if a package of the SDK is missing.
 * @param {Message} message
 */
function formatError({ text, location }) {
  const hasLocation = location && location.file !== '<stdin>';
  const prefix = hasLocation ? `${location.file}:${location.line}: ` : '';
  const isOfSdk = !hasLocation || /(^|\/)javascript\/src\//.test(location.file);
  const lacksPackage = isOfSdk && /^Could not resolve "[^./]/.test(text);
  return prefix + text + (lacksPackage ? '; run `npm install`' : '');
}
