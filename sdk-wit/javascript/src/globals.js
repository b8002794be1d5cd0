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
  // It cannot be used, but packages such as `sax` extend it while they load.
  WritableStream: './node/unavailable.cjs',
  ...Object.fromEntries(TIMERS.map((name) => [name, './async/queue.js'])),
};

const LACKING = `Atomics Blob BroadcastChannel CompressionStream DecompressionStream DOMParser
  EventTarget fetch File FormData Headers MessageChannel ReadableStream Request Response Temporal
  TextDecoderStream TextEncoderStream TransformStream WebAssembly WebSocket Worker WritableStream
  XMLHttpRequest __dirname __filename`.split(/\s+/);

/** Packages test for these to learn where they run, so only an untested use is a mistake. */
const OF_BROWSERS = ['document', 'localStorage', 'navigator', 'window'];

const INTL_PARTS = ['Collator', 'DateTimeFormat', 'NumberFormat'];
const VISIBLE_INTL_PARTS = [...INTL_PARTS, 'PluralRules'];

/** @typedef {{name: string, code: string}} File */
/** @typedef {{hidden: string[], visible: string[], showsIntl: boolean}} Globals */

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
  const hasAlias = new RegExp(`= ${MARK}Intl\\.DateTimeFormat[;,]`).test(file.code);
  if ((formats || (hasAlias && needsIntl(file))) && /\btimeZone\b/.test(file.code)) return true;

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
  const showsIntl = files.some(({ name }) => name === `${SDK_PREFIX}visible-intl.js`);

  // Code that is written for Node.js may also look for its globals in `globalThis`.
  const visible = usesNode ? ['Buffer', 'process'] : [];
  if (usesNode || isAsync) visible.push(...TIMERS);

  // `Intl` is hidden, since a package that sees it would expect all of its parts.
  const hidden = Object.keys(SOURCES).filter((name) => {
    if (name === 'Intl') return hasZones || files.some(needsIntl);
    return !visible.includes(name) && files.some((file) => reliesOn(file, name));
  });

  const supplied = [...visible, ...hidden];
  const hasCallbacks = [...TIMERS, 'process'].some((name) => supplied.includes(name));
  return { visible, hidden, hasZones, showsIntl, hasCallbacks };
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
 * Returns the warnings about APIs that the plugin or its packages name in vain.
 * @param {File[]} files The bundle without the SDK's modules of Node.js, with marked variables.
 * @param {Globals} globals
 * @param {boolean} mayAwait
 */
export function warningsFor(files, globals, mayAwait) {
  const own = files.filter(isOwn);
  const ofPackages = files.filter(({ name }) => name.startsWith('node_modules/'));
  const lacking = (/** @type {File} */ file) => lackingApis(file, mayAwait);

  const warnings = apisByUser(own, lacking).map(
    ([user, apis]) => `${user} uses ${apis}, which the sandbox lacks`,
  );

  const withoutIntl = [...own, ...ofPackages].filter((file) => missesIntl(file, globals));
  for (const user of new Set(withoutIntl.map(userOf))) {
    const effect = 'can fail or give wrong results, such as wrong plurals or number formats';
    warnings.push(`${user} ${effect}, unless you add \`import 'millrace-plugin/intl'\``);
  }

  const lines = apisByUser(ofPackages, lacking).map(([user, apis]) => `\n  ${user}: ${apis}`);
  if (lines.length > 0) {
    warnings.push(
      'these packages name APIs that the sandbox lacks. That matters only if you use a feature ' +
        `that needs one, which then fails or can give a wrong result:${lines.join('')}`,
    );
  }
  return warnings;
}

/** @param {File} file */
const userOf = ({ name }) => /^node_modules\/((@[^/]+\/)?[^/]+)/.exec(name)?.[1] ?? name;

/**
 * Returns each package or own file that has APIs, with their list.
 * @param {File[]} files
 * @param {(file: File) => string[]} apisOf
 */
function apisByUser(files, apisOf) {
  /** @type {Map<string, string[]>} */
  const found = new Map();
  for (const file of files) {
    const apis = [...(found.get(userOf(file)) ?? []), ...apisOf(file)];
    if (apis.length > 0) found.set(userOf(file), apis);
  }
  return [...found].map(([user, apis]) => [user, [...new Set(apis)].join(', ')]);
}

/**
 * @param {File} file
 * @param {boolean} mayAwait
 */
function lackingApis(file, mayAwait) {
  const intlParts = intlMentions(file).map(({ part }) => part);
  const isNeeded = isOwn(file) ? uses : reliesOn;
  return [
    ...intlParts.filter((part) => !VISIBLE_INTL_PARTS.includes(part)).map((part) => `Intl.${part}`),
    ...LACKING.filter((name) => isNeeded(file, name) || file.code.includes(`globalThis.${name}(`)),
    ...OF_BROWSERS.filter((name) => isOwn(file) && reliesOn(file, name)),
    ...(!mayAwait && /\bcrypto\.subtle\./.test(file.code) ? ['crypto.subtle'] : []),
  ];
}

/**
 * Whether a file names a part of `Intl` that only `millrace-plugin/intl` would give it.
 * @param {File} file
 * @param {Globals} globals
 */
function missesIntl(file, { hidden, showsIntl }) {
  if (showsIntl) return false;

  const isReached = hidden.includes('Intl') && (!testsFor(file, 'Intl') || needsZones(file));
  return intlMentions(file).some(({ part, isMarked }) => {
    if (isReached && isMarked && INTL_PARTS.includes(part)) return false;
    return VISIBLE_INTL_PARTS.includes(part);
  });
}

/** @param {File} file */
function intlMentions({ code }) {
  const mentions = code.matchAll(new RegExp(`(${MARK}|globalThis\\.)Intl\\??\\.(\\w+)`, 'g'));
  return [...mentions].map(([, prefix, part]) => ({ part, isMarked: prefix === MARK }));
}
