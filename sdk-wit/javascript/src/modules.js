// Resolves imports of the modules of Node.js while esbuild bundles a plugin.
import { existsSync, readFileSync } from 'node:fs';
import { isBuiltin } from 'node:module';
import { dirname, extname, join, sep } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';

const SDK_SOURCES = dirname(fileURLToPath(import.meta.url));

/**
 * The file or package that implements each module. A final slash selects the package of npm.
 * @type {Record<string, string>}
 */
const IMPLEMENTATIONS = {
  assert: 'assert/',
  'assert/strict': './node/strict.cjs',
  buffer: './node/buffer.cjs',
  crypto: './node/crypto.cjs',
  events: 'events/',
  net: './node/net.cjs',
  os: './node/os.cjs',
  path: 'path-browserify',
  'path/posix': 'path-browserify',
  perf_hooks: './node/performance.js',
  process: './node/process.cjs',
  punycode: 'punycode/',
  querystring: 'querystring-es3',
  stream: './node/stream.cjs',
  'stream/promises': 'readable-stream/lib/stream/promises.js',
  string_decoder: 'string_decoder/',
  timers: './node/timers.cjs',
  'timers/promises': './node/waiting.js',
  tty: './node/tty.cjs',
  url: './node/url.cjs',
  util: './node/util.cjs',
  'util/types': 'util/support/types.js',
  zlib: 'browserify-zlib',
};

const UNAVAILABLE = 'unavailable';

/** Marks this plugin's own requests to esbuild. */
const AS_USUAL = Symbol('as usual');

/** @typedef {{path: string, importer: string, resolveDir: string, kind: string}} Import */

/**
 * Returns a plugin for esbuild.
 * @param {string} root The plugin's directory.
 * @param {Set<string>} supplied Gets the names of the modules that the SDK supplies.
 * @param {boolean} isForNode Leaves these modules to Node.js.
 */
export function nodeModules(root, supplied, isForNode) {
  /** @param {any} bundler */
  function setup(bundler) {
    bundler.onResolve({ filter: /^(node:)?[\w/]+$/ }, async (/** @type {any} */ request) => {
      if (request.pluginData === AS_USUAL || !isBuiltin(request.path)) return undefined;
      if (await hasOwnImplementation(bundler, request, root)) return undefined;
      // The import throws, and the package takes the fallback that it has for browsers.
      if (await isOptional(request)) return { path: request.path, external: true };

      const name = request.path.replace(/^node:/, '');
      supplied.add(name);
      if (isForNode) return { path: `node:${name}`, external: true };
      if (!IMPLEMENTATIONS[name]) return { path: name, namespace: UNAVAILABLE };
      const options = { kind: request.kind, resolveDir: SDK_SOURCES };
      return bundler.resolve(IMPLEMENTATIONS[name], options);
    });

    bundler.onLoad({ filter: /./, namespace: UNAVAILABLE }, (/** @type {Import} */ { path }) => ({
      contents: `module.exports = require('./node/unavailable.cjs').moduleWith('${path}', {});`,
      resolveDir: SDK_SOURCES,
    }));
  }
  return { name: 'node-modules', setup };
}

/**
 * Whether the project or the importing package has chosen what the name stands for. A package such
 * as `buffer` may also be installed only because the SDK depends on it.
 * @param {any} bundler
 * @param {Import} request
 * @param {string} root
 */
async function hasOwnImplementation(bundler, { path, importer, resolveDir, kind }, root) {
  if (importer.startsWith(SDK_SOURCES + sep)) return false;
  const usual = await bundler.resolve(path, { importer, resolveDir, kind, pluginData: AS_USUAL });
  if (usual.errors.length > 0) return false;
  if (!usual.path.includes(join(sep, 'node_modules', path.split('/')[0], sep))) return true;

  return [manifestOf(resolveDir), manifestOf(root)].some((manifest) => {
    const { browser, dependencies, devDependencies, peerDependencies } = manifest;
    const forProject = manifest.isInstalled ? {} : devDependencies;
    return [browser, dependencies, peerDependencies, forProject].some((names) =>
      Object.hasOwn(names ?? {}, path),
    );
  });
}

/**
 * Reads the `package.json` of the package that a folder belongs to.
 * @param {string} folder
 * @returns {Record<string, any>}
 */
function manifestOf(folder) {
  const file = join(folder, 'package.json');
  const isInstalled = folder.split(sep).includes('node_modules');
  if (existsSync(file)) {
    const manifest = JSON.parse(readFileSync(file, 'utf8'));
    // Packages put nameless ones into their subfolders.
    if (manifest.name || !isInstalled) return { ...manifest, isInstalled };
  }
  return dirname(folder) === folder ? {} : manifestOf(dirname(folder));
}

/**
 * Whether the importer catches the import's failure. esbuild then reports no error for it.
 * @param {Import} request
 */
async function isOptional({ path, importer, kind }) {
  if (kind === 'import-statement' || !existsSync(importer)) return false;

  const loader = /^\.[cm]?ts$/.test(extname(importer)) ? 'ts' : 'jsx';
  const contents = readFileSync(importer, 'utf8');
  try {
    await build({ stdin: { contents, loader }, bundle: true, write: false, logLevel: 'silent' });
    return true;
  } catch (failure) {
    const { errors } = /** @type {{errors: {text: string}[]}} */ (failure);
    return !errors.some(({ text }) => text === `Could not resolve "${path}"`);
  }
}
