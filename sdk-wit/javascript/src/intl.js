// The parts of `Intl` that the SDK's `toLocale…` functions can serve, with the same limits.
import { compare } from './collation.js';
import { checkTextCalendar, dateParts, hourCycleOf, withDefaults, zoneOf } from './dates.js';
import { formatNumber } from './numbers.js';
import { DEFAULT_ORDER, checkLocale, englishOptions, unsupported } from './options.js';

/** @import { Options } from './options.js' */

const DATE_OPTIONS = `weekday era year month day hour minute second fractionalSecondDigits
  timeZoneName dateStyle timeStyle`.split(/\s+/);

/** These throw with their name. `supportedValuesOf` is undefined, as packages call it with `?.`. */
const MISSING_PARTS = `DisplayNames DurationFormat ListFormat Locale PluralRules
  RelativeTimeFormat Segmenter getCanonicalLocales`.split(/\s+/);

class DateTimeFormat {
  #options;
  #fields;
  #zone;

  /** @param {Options} options */
  constructor(/** @type {unknown} */ locales, options = {}) {
    this.#options = { ...englishOptions(locales, options) };
    this.#fields = withDefaults(this.#options, 'any');
    this.#zone = zoneOf(options);
  }

  /** Is bound, as the standard demands. */
  get format() {
    return (/** @type {Date | number | undefined} */ date) => {
      checkTextCalendar(this.#options);
      return this.formatToParts(date).reduce((text, { value }) => text + value, '');
    };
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
    const resolved = { locale: 'en-US', numberingSystem: 'latn' };
    resolved.calendar = this.#options.calendar ?? 'gregory';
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
    const allOptions = englishOptions(locales, options);
    /** @param {unknown} value */
    this.format = (value) =>
      formatNumber(typeof value === 'bigint' ? value : Number(value), allOptions);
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

export const SUPPORTED_PARTS = {
  Collator: callable(Collator),
  DateTimeFormat: callable(DateTimeFormat),
  NumberFormat: callable(NumberFormat),
};

/** @type {Record<string, unknown>} */
export const Intl = { ...SUPPORTED_PARTS };

for (const name of MISSING_PARTS) {
  const remedy = name === 'PluralRules' ? "add `import 'millrace-plugin/intl'`" : undefined;
  Intl[name] = function () {
    throw unsupported(`Intl.${name}`, remedy);
  };
}
