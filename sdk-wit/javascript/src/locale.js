// The engine has no Intl, and its `toLocale…` functions and `localeCompare` ignore their
// arguments. These give the results of Node.js with the locale en-US, and throw where they
// cannot. A whole polyfill of Intl would add its code and data to every instance.
import { compare } from './collation.js';
import { formatDate } from './dates.js';
import { formatIndianDate } from './indian.js';
import { formatNumber } from './numbers.js';
import { DEFAULT_ORDER, checkLocale, englishOptions } from './options.js';

/** @typedef {(this: any, ...parameters: any[]) => unknown} Method */

/** Azerbaijani, Greek, Armenian, Lithuanian and Turkish have their own rules of case. */
const DEFAULT_CASE = /^(?!(az|el|hy|lt|tr)\b)[a-z]{2,8}(-\w+)*$/i;

/**
 * Replaces a built-in method. An assignment would make a new one enumerable.
 * @param {object} prototype
 * @param {string} name
 * @param {Method} method
 */
function define(prototype, name, method) {
  Object.defineProperty(prototype, name, { value: method, writable: true, configurable: true });
}

for (const { prototype } of [Number, BigInt]) {
  define(prototype, 'toLocaleString', function (locales, options = {}) {
    return formatNumber(this.valueOf(), englishOptions(locales, options));
  });
}

for (const [name, parts] of /** @type {const} */ ([
  ['toLocaleString', 'both'],
  ['toLocaleDateString', 'date'],
  ['toLocaleTimeString', 'time'],
])) {
  define(Date.prototype, name, function (locales, options = {}) {
    if (Number.isNaN(this.getTime())) return 'Invalid Date';
    if (parts === 'date' && locales === 'en-US-u-ca-indian') return formatIndianDate(this, options);
    return formatDate(this, englishOptions(locales, options), parts);
  });
}

for (const prototype of [Array.prototype, Object.getPrototypeOf(Uint8Array.prototype)]) {
  define(prototype, 'toLocaleString', function (locales, options) {
    return Array.from(this, (element) => element?.toLocaleString(locales, options)).join(',');
  });
}

define(String.prototype, 'toLocaleLowerCase', function (locales) {
  checkLocale(locales, DEFAULT_CASE);
  return String(this).toLowerCase();
});

define(String.prototype, 'toLocaleUpperCase', function (locales) {
  checkLocale(locales, DEFAULT_CASE);
  return String(this).toUpperCase();
});

define(String.prototype, 'localeCompare', function (other, locales, options) {
  if (locales !== undefined) checkLocale(locales, DEFAULT_ORDER);
  return compare(String(this), String(other), options);
});
