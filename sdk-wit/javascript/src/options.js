// Reads the options of the `toLocale…` functions and of `localeCompare`.

/** @typedef {Record<string, any>} Options */

/**
 * @param {string} what
 * @param {string} [remedy]
 */
export const unsupported = (what, remedy = 'use a package that does not need Intl') =>
  new RangeError(`plugins do not support ${what}; ${remedy}`);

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
