// Reads the options of the `toLocale…` functions, `localeCompare` and `Intl`.

/** @typedef {Record<string, any>} Options */

/** `default`, `fullwide` and `und` name no language, so they select the default locale. */
const AMERICAN_ENGLISH = /^(en|en-US|default|fullwide|und)$/i;

/** These languages sort by Unicode's default order, except for Canadian French. */
export const DEFAULT_ORDER = /^(?!fr-CA)(en|de|fr|it|nl|pt|default|und)(-[a-z]{2})?$/i;

/**
 * @param {string} what
 * @param {string} [remedy]
 */
export const unsupported = (what, remedy = 'use a package that does not need Intl') =>
  new RangeError(`plugins do not support ${what}; ${remedy}`);

/** The option that each key of a locale's Unicode extension stands for. */
const EXTENSION_OPTIONS = { ca: 'calendar', hc: 'hourCycle', nu: 'numberingSystem' };

const HONOURED_EXTENSION = /-u((-(ca-(gregory|iso8601)|hc-h(11|12|23|24)|nu-latn))+)$/;

/** @param {unknown} locales */
export const preferredOf = (locales) => (Array.isArray(locales) ? locales[0] : locales);

/**
 * Throws unless the locale is American English. Returns the options with those that its extension
 * sets, such as the hour cycle of `en-u-hc-h23`.
 * @param {unknown} locales
 * @param {Options} options
 * @returns {Options}
 */
export function englishOptions(locales, options) {
  const preferred = preferredOf(locales);
  if (preferred === undefined || AMERICAN_ENGLISH.test(preferred)) return options;

  const locale = String(preferred).toLowerCase();
  const extension = HONOURED_EXTENSION.exec(locale);
  checkLocale(extension ? String(preferred).slice(0, extension.index) : locales, AMERICAN_ENGLISH);

  const merged = { ...options };
  for (const [key, name] of Object.entries(EXTENSION_OPTIONS)) {
    merged[name] ??= locale.split(`-${key}-`)[1]?.split('-')[0];
  }
  return merged;
}

/**
 * Throws unless the preferred locale is absent or supported.
 * @param {unknown} locales
 * @param {RegExp} supported
 */
export function checkLocale(locales, supported) {
  const preferred = preferredOf(locales);
  if (preferred === undefined || supported.test(String(preferred))) return;
  throw unsupported(`the locale '${preferred}'`, "use 'en-US', or a package with its own locales");
}

/**
 * Returns an option that is one of `values`, or `undefined` if it is absent.
 * @param {Options} options
 * @param {string} name
 * @param {string[]} values
 */
export function choice(options, name, values) {
  if (options[name] === undefined) return undefined;

  const value = String(options[name]);
  if (values.includes(value)) return value;
  throw unsupported(`${name}: '${value}'`, values.length ? `use ${values.join(', ')}` : undefined);
}

/**
 * Returns an option as an integer in a range, or `undefined` if it is absent.
 * @param {Options} options
 * @param {string} name
 * @param {number} min
 * @param {number} max
 */
export function integer(options, name, min, max) {
  if (options[name] === undefined) return undefined;

  const value = Number(options[name]);
  if (value >= min && value <= max) return Math.floor(value);
  throw new RangeError(`${name} must be from ${min} to ${max}`);
}
