// Compares the SDK's `Intl` with that of Node.js.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { formatIndianDate } from './src/indian.js';
import { Intl as SdkIntl } from './src/intl.js';
import { PluralRules } from './src/plurals.js';

const MIDNIGHT = new Date('2026-07-01T00:05:00Z');

test("a locale's extension sets options, unless they are given", () => {
  const locales = ['en-u-hc-h23', 'en-US-u-ca-gregory-hc-h11-nu-latn', ['EN-u-hc-h24', 'de']];
  for (const locale of locales) {
    for (const given of [{}, { hourCycle: 'h12' }]) {
      const options = { timeZone: 'UTC', hour: 'numeric', minute: 'numeric', ...given };
      assert.equal(
        new SdkIntl.DateTimeFormat(locale, options).format(MIDNIGHT),
        new Intl.DateTimeFormat(locale, options).format(MIDNIGHT),
      );
    }
  }
  assert.equal(new SdkIntl.NumberFormat('en-u-nu-latn').format(1234.5), '1,234.5');
});

test('the name fullwide selects the default locale', () => {
  const formatter = new SdkIntl.NumberFormat('fullwide', { useGrouping: false });
  assert.equal(formatter.format(1e21), '1000000000000000000000');
});

test('the ISO calendar gives parts, but no text', () => {
  const formatter = new SdkIntl.DateTimeFormat('en-u-ca-iso8601', { year: 'numeric' });
  assert.deepEqual(formatter.formatToParts(MIDNIGHT), [{ type: 'year', value: '2026' }]);
  assert.throws(() => formatter.format(MIDNIGHT), /calendar: 'iso8601'/);
});

test('an extension that cannot be honoured throws', () => {
  for (const locale of ['en-u-ca-hebrew', 'en-u-hc-h23-nu-arab', 'de-u-hc-h23']) {
    assert.throws(() => new SdkIntl.DateTimeFormat(locale), /do not support the locale/);
  }
});

test('dates of the Indian calendar are those of Node.js', () => {
  const options = { timeZone: 'UTC' };
  const days = Array.from({ length: 800 }, (_, day) => new Date(Date.UTC(2023, 2, day)));
  // The era's spelling depends on the version of Node.js.
  const digits = (text) => text.split(' ')[0];
  for (const date of [new Date('0000-01-01T00:00Z'), ...days]) {
    const expected = date.toLocaleDateString('en-US-u-ca-indian', options);
    assert.equal(digits(formatIndianDate(date, options)), digits(expected));
  }
  assert.throws(() => formatIndianDate(MIDNIGHT, { month: 'long' }), /the Indian calendar/);
});

test('plural rules are those of Node.js', () => {
  const counts = [0, 1, -1, 1.5, 1.0001, 2, 3, 5, 11, 21, 22, 101, 1e6, NaN];
  const results = (rules) => [
    counts.map((count) => rules.select(count)),
    rules.resolvedOptions().pluralCategories.sort(),
  ];
  for (const locale of ['en-GB', 'ar', 'cy', 'fr', 'ja', 'pl', 'pt-BR', 'pt-PT', 'ru']) {
    for (const options of [{}, { type: 'ordinal' }, { minimumFractionDigits: 1 }]) {
      const expected = results(new Intl.PluralRules(locale, options));
      assert.deepEqual(results(new PluralRules(locale, options)), expected, locale);
    }
  }
  assert.throws(() => new PluralRules('xx'), /plurals for 'xx'/);
});
