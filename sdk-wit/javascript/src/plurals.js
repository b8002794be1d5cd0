// `Intl.PluralRules`, with the rules of Unicode's CLDR as make-plural compiles them.
import * as CATEGORIES from 'make-plural/pluralCategories';
import * as RULES from 'make-plural/plurals';
import { formatNumber } from './numbers.js';
import { choice, preferredOf, unsupported } from './options.js';

export class PluralRules {
  #locale;
  #language;
  #type;
  #digits;

  /** @param {import('./options.js').Options} options */
  constructor(/** @type {unknown} */ locales, options = {}) {
    this.#locale = String(preferredOf(locales) ?? 'en-US');
    // Only Portugal has other rules than its language.
    const isPortugal = /^pt-PT\b/i.test(this.#locale);
    this.#language = isPortugal ? 'pt_PT' : this.#locale.split('-')[0].toLowerCase();
    if (!Object.hasOwn(RULES, this.#language)) {
      throw unsupported(`plurals for '${this.#locale}'`, "use a language code such as 'pl'");
    }

    choice(options, 'notation', ['standard']);
    this.#type = choice(options, 'type', ['cardinal', 'ordinal']) ?? 'cardinal';
    this.#digits = { ...options, style: 'decimal', signDisplay: 'never', useGrouping: false };
  }

  /** @param {unknown} value */
  select(value) {
    const count = Number(value);
    if (!Number.isFinite(count)) return 'other';

    // The rules depend on the digits that are shown: "1 star", but "1.0 stars".
    const rule = Reflect.get(RULES, this.#language);
    return rule(formatNumber(count, this.#digits), this.#type === 'ordinal');
  }

  selectRange() {
    throw unsupported('selectRange', 'use select');
  }

  resolvedOptions() {
    const pluralCategories = [...Reflect.get(CATEGORIES, this.#language)[this.#type]];
    return { locale: this.#locale, type: this.#type, pluralCategories };
  }
}
