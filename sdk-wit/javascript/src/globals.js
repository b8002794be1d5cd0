// Finds the globals that a bundle needs and the engine lacks. Each is supplied or warned of.
//
// Packages choose their code by tests such as `typeof Buffer`. So that a global for one file does
// not change the results of another, it is usually hidden: it works, but `typeof` does not see it.
import { minified } from './bundle.js';
import { SDK_PREFIX } from './stack.js';

/** What free variables are renamed with. It is as long as `globalThis.`, which keeps columns. */
const MARK = '__millrace_';

const TIMERS = ['Timeout', 'Interval', 'Immediate'].flatMap((end) => [`set${end}`, `clear${end}`]);

/**
 * The module that exports each global.
 * @type {Record<string, string>}
 */
const SOURCES = {
  Buffer: './node/buffer.cjs',
  process: './node/globals.js',
  AbortController: 'abort-controller/dist/abort-controller.js',
  AbortSignal: 'abort-controller/dist/abort-controller.js',
  Intl: './intl.js',
  ...Object.fromEntries(TIMERS.map((name) => [name, './async/queue.js'])),
};

const LACKING = `Atomics Blob BroadcastChannel CompressionStream DecompressionStream DOMParser
  EventTarget fetch File FormData Headers MessageChannel ReadableStream Request Response Temporal
  TextDecoderStream TextEncoderStream TransformStream WebAssembly WebSocket Worker WritableStream
  XMLHttpRequest __dirname __filename`.split(/\s+/);

/** Packages test for these to learn where they run, so only an untested use is a mistake. */
const OF_BROWSERS = ['document', 'localStorage', 'navigator', 'window'];

const INTL_PARTS = ['Collator', 'DateTimeFormat', 'NumberFormat'];

/** @typedef {{name: string, code: string}} File */
/** @typedef {{hidden: string[], visible: string[]}} Globals */

/**
 * Returns esbuild's `define` for marking free variables.
 * @param {string[]} names
 */
export const marking = (names = [...Object.keys(SOURCES), ...LACKING, ...OF_BROWSERS]) =>
  Object.fromEntries(names.map((name) => [name, MARK + name]));

/** Turns the tests for marked variables back into tests for real globals. */
export function hideFromTypeof(/** @type {string} */ code) {
  const test = new RegExp(`typeof ${MARK}(\\w+)\\b(?![.[(]|\\?\\.)`, 'g');
  return code.replaceAll(test, 'typeof globalThis.$1');
}

/** @param {File} file */
export const isOwn = ({ name }) =>
  !name.startsWith('node_modules/') && !name.startsWith(SDK_PREFIX);

/** @type {(file: File, name: string) => boolean} */
const uses = ({ code }, name) =>
  code.includes(MARK + name) &&
  new RegExp(`(?<!typeof )${MARK}${name}\\b|${MARK}${name}\\.`).test(code);

/** @type {(file: File, name: string) => boolean} */
function testsFor({ code }, name) {
  const test = `typeof ${MARK}${name}\\b(?!\\.)`;
  return new RegExp(`${test} ([!=]=|[<>])|[!=]= ${test}`).test(code);
}

/** @type {(file: File, name: string) => boolean} */
const reliesOn = (file, name) => uses(file, name) && !testsFor(file, name);

/**
 * Whether a file names a time zone. Packages that do so have no correct fallback.
 * @param {File} file
 */
function needsZones(file) {
  const formats = new RegExp(`${MARK}Intl\\.DateTimeFormat\\((?!\\))`).test(file.code);
  if (formats && /\btimeZone\b/.test(file.code)) return true;

  const namesZone = /\btimeZone\b(?!: "UTC")/.test(file.code);
  return isOwn(file) && namesZone && /\.toLocale\w*String\(|Intl\.DateTimeFormat/.test(file.code);
}

/** @param {File} file */
function needsIntl(file) {
  const use = `${MARK}Intl\\.(${INTL_PARTS.join('|')})\\b`;
  const hasFallback = !isOwn(file) && new RegExp(`try \\{[^}]{0,300}${use}`).test(file.code);
  return new RegExp(use).test(file.code) && !testsFor(file, 'Intl') && !hasFallback;
}

/**
 * @param {File[]} files The bundle, with marked variables.
 * @param {{isAsync: boolean, usesNode: boolean}} traits
 */
export function globalsFor(files, { isAsync, usesNode }) {
  const hasZones = files.some(needsZones);

  // Code that is written for Node.js may also look for its globals in `globalThis`.
  const visible = usesNode ? ['Buffer', 'process'] : [];
  if (usesNode || isAsync) visible.push(...TIMERS);

  // `Intl` is always hidden, since a package that sees it would expect all of its parts.
  const hidden = Object.keys(SOURCES).filter((name) => {
    if (name === 'Intl') return hasZones || files.some(needsIntl);
    return !visible.includes(name) && files.some((file) => reliesOn(file, name));
  });

  const supplied = [...visible, ...hidden];
  const hasCallbacks = [...TIMERS, 'process'].some((name) => supplied.includes(name));
  return { visible, hidden, hasZones, hasCallbacks };
}

/**
 * Returns a module that defines globals. A plugin's own polyfill replaces the SDK's.
 * @param {Globals} globals
 */
export async function globalsModule({ hidden, visible }) {
  const definitions = [];
  for (const name of [...hidden, ...visible]) {
    const isLazy = name === 'Buffer' && hidden.includes(name);
    definitions.push(isLazy ? await lazyBuffer() : `import { ${name} } from '${SOURCES[name]}';`);
  }

  const accessors = hidden.map(
    (name) => `Object.defineProperty(globalThis, '${MARK}${name}', {
      get: () => globalThis.${name} ?? ${name === 'Buffer' ? 'loadBuffer()' : name},
      set: (value) => { globalThis.${name} = value; },
    });`,
  );
  const assignments = visible.map((name) => `globalThis.${name} = ${name};`);
  return [...definitions, ...accessors, ...assignments].join('\n');
}

/** Many packages use `Buffer` only for rare inputs, and its text is smaller than its objects. */
async function lazyBuffer() {
  const source = `${await minified(SOURCES.Buffer)}; return module.exports.Buffer;`;
  return `let loaded;
    const source = ${JSON.stringify(source)};
    const loadBuffer = () => (loaded ??= new Function('module', source)({}));`;
}

/**
 * Returns a warning for each API that the plugin or its packages name in vain.
 * @param {File[]} files The bundle without the SDK's modules of Node.js, with marked variables.
 * @param {Globals} globals
 * @param {boolean} mayAwait
 */
export function warningsFor(files, { hidden, visible }, mayAwait) {
  /** @type {Map<string, Set<string>>} */
  const apisByUser = new Map();
  for (const file of files.filter(({ name }) => !name.startsWith(SDK_PREFIX))) {
    const user = /^node_modules\/((@[^/]+\/)?[^/]+)/.exec(file.name)?.[1] ?? file.name;
    const apis = [
      ...missingIntlParts(file, hidden.includes('Intl')),
      ...LACKING.filter((name) => uses(file, name) || file.code.includes(`globalThis.${name}(`)),
      ...OF_BROWSERS.filter((name) => isOwn(file) && reliesOn(file, name)),
      ...(!mayAwait && /\bcrypto\.subtle\./.test(file.code) ? ['crypto.subtle'] : []),
    ].filter((name) => !visible.includes(name));
    if (apis.length > 0) apisByUser.set(user, new Set([...(apisByUser.get(user) ?? []), ...apis]));
  }

  return [...apisByUser].map(([user, apis]) => {
    return `code in ${user} that needs ${[...apis].join(', ')} will not work in the sandbox`;
  });
}

/**
 * @param {File} file
 * @param {boolean} hasIntl
 */
function missingIntlParts(file, hasIntl) {
  const mentions = file.code.matchAll(new RegExp(`(${MARK}|globalThis\\.)Intl\\??\\.(\\w+)`, 'g'));
  const isReached = hasIntl && (!testsFor(file, 'Intl') || needsZones(file));
  return [...mentions]
    .filter(([, prefix, part]) => !(isReached && prefix === MARK && INTL_PARTS.includes(part)))
    .map(([, , part]) => `Intl.${part}`);
}
