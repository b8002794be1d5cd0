// Samples of the locale functions, which must give the same results in the engine as in Node.js.
import { attempt, combinations } from './samples.js';

const NUMBERS = [0, -0, 1, 0.5, 2.5, -1.005, 0.00012345, 1234.5678, -999999.9995, 1e21, NaN];

const NUMBER_OPTIONS = [
  {},
  { minimumFractionDigits: 2 },
  { maximumFractionDigits: 0 },
  { maximumFractionDigits: 2, useGrouping: false },
  { minimumFractionDigits: 3, maximumFractionDigits: 1 },
  { minimumIntegerDigits: 5 },
  { maximumSignificantDigits: 3 },
  { minimumSignificantDigits: 4 },
  { style: 'percent' },
  { style: 'percent', minimumFractionDigits: 1, signDisplay: 'exceptZero' },
  { style: 'currency' },
  { style: 'currency', currency: 'USD' },
  { style: 'currency', currency: 'eur', maximumFractionDigits: 0 },
  { style: 'currency', currency: 'JPY', signDisplay: 'always' },
  { style: 'currency', currency: 'KWD', currencySign: 'accounting' },
  { style: 'currency', currency: 'GBP', currencyDisplay: 'code' },
  { style: 'currency', currency: 'USD', trailingZeroDisplay: 'stripIfInteger' },
  { notation: 'compact' },
  { notation: 'compact', compactDisplay: 'long', maximumFractionDigits: 1 },
  { notation: 'scientific' },
  { notation: 'engineering' },
  ...['ceil', 'floor', 'expand', 'trunc', 'halfEven', 'halfFloor'].map((roundingMode) => ({
    roundingMode,
    maximumFractionDigits: 0,
  })),
];

const DATES = [new Date('2026-07-01T22:30:05.120Z'), new Date('2001-12-24T09:03:00Z')];

const DATE_OPTIONS = [
  ...combinations({
    year: ['numeric', '2-digit'],
    month: ['numeric', '2-digit', 'long', 'short'],
    day: ['numeric', '2-digit'],
  }).filter(({ year, month, day }) => month || !year || !day),
  ...combinations({ weekday: ['long'], month: ['long', 'short'], hour: ['numeric'] }).map(
    (options) => ({ ...options, day: options.month && 'numeric' }),
  ),
  ...combinations({
    hour: ['numeric', '2-digit'],
    hour12: [false],
    timeZoneName: ['short'],
  }).map((options) => ({ ...options, minute: options.hour && '2-digit' })),
  ...combinations({
    dateStyle: ['full', 'long', 'medium', 'short'],
    timeStyle: ['full', 'long', 'medium', 'short'],
  }),
  { minute: 'numeric', second: 'numeric', fractionalSecondDigits: 2 },
];

const WORDS = [
  ...['', ' a', 'a', 'A', 'á', 'Ä', 'ab', 'a b', 'a-b', 'a_b', 'aB', 'B'],
  ...['item2', 'item10', 'Item02', 'ß', 'ss', 'st', 'Æ', 'ø', 'Łódź', 'Zoë', '$', '~', '10', '9'],
  ...['e\u0301', 'é', 'È', 'β', 'Я', 'й', 'ия', '中', '😀'],
];

const COLLATION_OPTIONS = [
  undefined,
  { numeric: true },
  { caseFirst: 'upper' },
  { ignorePunctuation: true },
  ...['base', 'accent', 'case'].map((sensitivity) => ({ sensitivity })),
];

/**
 * Formats a date in all three ways. Node.js gets the time zone that the engine has by default.
 * @param {Date} date
 * @param {object} fields
 */
function formatDate(date, fields) {
  const options = { ...fields, timeZone: 'UTC' };
  return [
    attempt(() => date.toLocaleString('en-US', options)),
    attempt(() => date.toLocaleDateString('en', options)),
    attempt(() => date.toLocaleTimeString(['en-US', 'de'], options)),
  ];
}

/**
 * Sorts the words, and compares each with its successor, which shows those that count as equal.
 * @param {any} options
 */
function collate(options) {
  const sorted = WORDS.toSorted((left, right) => left.localeCompare(right, 'en', options));
  return sorted.map((word, at) => [word, word.localeCompare(sorted[at + 1] ?? '', 'en', options)]);
}

/** @type {Record<string, () => unknown>} */
export const LOCALE_SAMPLES = {
  defaults: () => [
    (1234567.8915).toLocaleString(),
    (-Infinity).toLocaleString(),
    (-12345678901234567890n).toLocaleString(),
    [1000, null, 'a', DATES[0]].toLocaleString(),
    Float64Array.of(1000.5, 2).toLocaleString('en-US', { minimumFractionDigits: 2 }),
    new Date(0).toLocaleString(),
    new Date(NaN).toLocaleDateString(),
    DATES[0].toLocaleDateString('default', { month: 'long' }),
    DATES[0].toLocaleTimeString(),
    'Straße İ'.toLocaleUpperCase('de'),
    'ΟΔΟΣ I'.toLocaleLowerCase(),
  ],
};

for (const options of NUMBER_OPTIONS) {
  LOCALE_SAMPLES[`numbers ${JSON.stringify(options)}`] = () =>
    NUMBERS.map((number) =>
      attempt(() => number.toLocaleString('en-US', /** @type {object} */ (options))),
    );
}
for (const options of DATE_OPTIONS) {
  LOCALE_SAMPLES[`dates ${JSON.stringify(options)}`] = () =>
    DATES.map((date) => formatDate(date, options));
}
for (const options of COLLATION_OPTIONS) {
  LOCALE_SAMPLES[`collation ${JSON.stringify(options)}`] = () => collate(options);
}
