// The parts of `Intl` that the SDK's `toLocale…` functions can serve, with the same limits.
import { compare } from './collation.js';
import { dateParts, hourCycleOf, withDefaults, zoneOf } from './dates.js';
import { formatNumber } from './numbers.js';
import { AMERICAN_ENGLISH, DEFAULT_ORDER, checkLocale, unsupported } from './options.js';

/** @import { Options } from './options.js' */

const DATE_OPTIONS = `weekday era year month day hour minute second fractionalSecondDigits
  timeZoneName dateStyle timeStyle`.split(/\s+/);

const MISSING_PARTS = `DisplayNames DurationFormat ListFormat Locale PluralRules
  RelativeTimeFormat Segmenter getCanonicalLocales supportedValuesOf`.split(/\s+/);

class DateTimeFormat {
  #options;
  #fields;
  #zone;

  /** @param {Options} options */
  constructor(/** @type {unknown} */ locales, options = {}) {
    checkLocale(locales, AMERICAN_ENGLISH);
    this.#options = { ...options };
    this.#fields = withDefaults(this.#options, 'any');
    this.#zone = zoneOf(options);
  }

  /** Is bound, as the standard demands. */
  get format() {
    return (/** @type {Date | number | undefined} */ date) =>
      this.formatToParts(date).reduce((text, { value }) => text + value, '');
  }

  /** @param {Date | number} [moment] */
  formatToParts(moment = Date.now()) {
    const date = new Date(Number(moment));
    if (Number.isNaN(date.getTime())) throw new RangeError('Invalid time value');
    return dateParts(date, this.#fields, this.#zone);
  }

  formatRange() {
    throw unsupported('formatRange', 'format both dates');
  }

  resolvedOptions() {
    /** @type {Options} */
    const resolved = { locale: 'en-US', calendar: 'gregory', numberingSystem: 'latn' };
    resolved.timeZone = this.#zone.name;
    if (this.#fields.hour) {
      resolved.hourCycle = hourCycleOf(this.#fields);
      resolved.hour12 = resolved.hourCycle < 'h23';
    }

    const hasStyle = this.#options.dateStyle || this.#options.timeStyle;
    const shown = hasStyle ? this.#options : this.#fields;
    for (const name of DATE_OPTIONS) if (shown[name] !== undefined) resolved[name] = shown[name];
    return resolved;
  }
}

class NumberFormat {
  /** @param {Options} options */
  constructor(/** @type {unknown} */ locales, options = {}) {
    checkLocale(locales, AMERICAN_ENGLISH);
    /** @param {unknown} value */
    this.format = (value) =>
      formatNumber(typeof value === 'bigint' ? value : Number(value), options);
  }

  formatToParts() {
    throw unsupported('formatToParts for numbers', 'use format');
  }
}

class Collator {
  /** @param {Options} [options] */
  constructor(/** @type {unknown} */ locales, options) {
    checkLocale(locales, DEFAULT_ORDER);
    /** @type {(left: unknown, right: unknown) => number} */
    this.compare = (left, right) => compare(String(left), String(right), options);
  }
}

/**
 * Lets a class be called without `new`.
 * @param {any} Class
 */
const callable = (Class) => new Proxy(Class, { apply: (_, __, values) => new Class(...values) });

/** @type {Record<string, unknown>} */
export const Intl = {
  Collator: callable(Collator),
  DateTimeFormat: callable(DateTimeFormat),
  NumberFormat: callable(NumberFormat),
};

for (const name of MISSING_PARTS) {
  Intl[name] = function () {
    throw unsupported(`Intl.${name}`);
  };
}
