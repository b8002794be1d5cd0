// Decides what the build adds to a plugin. Each addition makes every instance larger.
import { globalsFor, isOwn, warningsFor } from './globals.js';

/** Polyfills for APIs that the engine lacks, each with a pattern for the names it defines. */
const POLYFILLS = {
  'core-js/stable/url/index.js': /\bURL(SearchParams)?\b/,
  'core-js/stable/structured-clone.js': /\bstructuredClone\b/,
  './locale.js': /\b(toLocale\w+|localeCompare)\b/,
};

const PROMISES = /\basync\b|\.then\(|\bPromise\b|\bqueueMicrotask\b/;

/** @typedef {Awaited<ReturnType<typeof import('./bundle.js').bundle>>} Bundle */

/**
 * @param {Bundle} plugin The plugin and its packages, with marked variables.
 * @param {Bundle} whole The same with the SDK's modules of Node.js.
 * @param {boolean} isAsync Whether one of the plugin's methods is declared `async`.
 */
export function needsOf(plugin, whole, isAsync) {
  const globals = globalsFor(whole.files, { isAsync, usesNode: whole.usesNode });
  const mayAwait = isAsync || plugin.files.some((file) => isOwn(file) && PROMISES.test(file.code));

  const polyfills = Object.keys(POLYFILLS).filter((name) =>
    POLYFILLS[/** @type {keyof typeof POLYFILLS} */ (name)].test(plugin.code),
  );
  // Packages look for it while they load, and may be imported before it.
  if (globals.showsIntl) polyfills.push('./visible-intl.js');
  if (globals.hasZones) polyfills.push('./zones.js');
  if (mayAwait && /\bsubtle\b/.test(plugin.code)) polyfills.push('./crypto/subtle.js');

  return {
    globals,
    polyfills,
    mayAwait,
    hasLoop: mayAwait || globals.hasCallbacks,
    warnings: warningsFor(plugin.files, globals, mayAwait),
  };
}
