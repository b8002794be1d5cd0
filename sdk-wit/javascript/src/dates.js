// Formats dates for the locale en-US.
import { choice, integer, unsupported } from './options.js';

/** @import { Options } from './options.js' */
/**
 * @typedef {'date' | 'time' | 'both' | 'any'} Parts What the calling function shows by default.
 *   `any` is for `Intl.DateTimeFormat`, which shows the date unless any field is asked for.
 */
/** @typedef {{type: string, value: string}[]} Text A text in the form of `formatToParts`. */
/** @typedef {{offsetSeconds: number, shortName?: string, longName?: string}} Rule */
/** @typedef {{name: string, ruleAt: (ms: number) => Rule}} Zone */

const MONTHS =
  'January February March April May June July August September October November December';
const WEEKDAYS = 'Sunday Monday Tuesday Wednesday Thursday Friday Saturday';

const DIGITS = ['numeric', '2-digit'];
const WORDS = ['long', 'short', 'narrow'];

const DATE_FIELDS = ['weekday', 'year', 'month', 'day'];
const TIME_FIELDS = ['dayPeriod', 'hour', 'minute', 'second', 'fractionalSecondDigits'];

const NUMERIC_DATE = { year: 'numeric', month: 'numeric', day: 'numeric' };
const NUMERIC_TIME = { hour: 'numeric', minute: 'numeric', second: 'numeric' };

/** @type {Record<string, Options>} */
const DATE_STYLES = {
  full: { ...NUMERIC_DATE, month: 'long', weekday: 'long' },
  long: { ...NUMERIC_DATE, month: 'long' },
  medium: { ...NUMERIC_DATE, month: 'short' },
  short: { ...NUMERIC_DATE, year: '2-digit' },
};

/** @type {Record<string, Options>} */
const TIME_STYLES = {
  full: { ...NUMERIC_TIME, timeZoneName: 'long' },
  long: { ...NUMERIC_TIME, timeZoneName: 'short' },
  medium: NUMERIC_TIME,
  short: { hour: 'numeric', minute: 'numeric' },
};

/** @type {Record<string, string[]>} */
const ERAS = { long: ['Before Christ', 'Anno Domini'], short: ['BC', 'AD'], narrow: ['B', 'A'] };

const UTC_RULE = { offsetSeconds: 0, shortName: 'UTC', longName: 'Coordinated Universal Time' };

/** @type {Zone} */
const UTC = { name: 'UTC', ruleAt: () => UTC_RULE };

/** @type {(name: string) => Zone} */
let findZone = (name) => {
  const remedy = 'the build adds time zones if your own code passes `timeZone` to `Intl`';
  throw unsupported(`the time zone '${name}' here`, remedy);
};

/** @param {typeof findZone} find */
export function useZones(find) {
  findZone = find;
}

/** @param {Options} options */
export const zoneOf = ({ timeZone = 'UTC' }) =>
  /^(Etc\/)?(UTC|GMT)$/i.test(timeZone) ? UTC : findZone(String(timeZone));

/**
 * @param {Date} date A valid date.
 * @param {Options} options
 * @param {Parts} parts
 */
export function formatDate(date, options, parts) {
  const zone = zoneOf(options);
  checkTextCalendar(options);
  return dateParts(date, withDefaults(options, parts), zone).reduce(append, '');
}

/**
 * The calendar `iso8601` has the Gregorian fields in another layout, so only its parts are right.
 * @param {Options} options
 */
export function checkTextCalendar(options) {
  choice(options, 'calendar', ['gregory']);
}

/** @type {(text: string, part: Text[number]) => string} */
const append = (text, { value }) => text + value;

/**
 * @param {Date} date A valid date.
 * @param {Options} fields The result of `withDefaults`.
 * @param {Zone} zone
 */
export function dateParts(date, fields, zone) {
  // A subclass of Date may have changed its other methods.
  const ms = Date.prototype.getTime.call(date);
  const rule = zone.ruleAt(ms);
  const local = new Date(ms + rule.offsetSeconds * 1000);

  const zoneStyle = choice(fields, 'timeZoneName', ['short', 'long', 'shortOffset', 'longOffset']);
  const day = dateText(local, fields);
  const clock = timeText(local, fields);
  const time = joinPresent([clock, field('timeZoneName', zoneName(rule, zoneStyle))], ' ');

  if (fields.month === 'long') return joinPresent([day, time], ' at ');
  const isOnlyWeekday = !fields.year && !fields.month && !fields.day;
  const isPlainClock = !zoneStyle && (fields.minute || clock.at(-1)?.type === 'dayPeriod');
  return joinPresent([day, time], isOnlyWeekday && isPlainClock ? ' ' : ', ');
}

/**
 * @param {Rule} rule
 * @param {string | undefined} style
 */
function zoneName({ offsetSeconds, shortName, longName }, style) {
  if (style === undefined) return undefined;
  if (style === 'short' && shortName) return shortName;
  if (style === 'long') {
    if (longName) return longName;
    throw unsupported('the long names of time zones', "use 'short' or 'longOffset'");
  }

  const length = new Date(Math.abs(offsetSeconds) * 1000).toISOString().slice(11, 19);
  const digits = length.replace(style === 'longOffset' ? /:00$/ : /^0|(:00)+$/g, '');
  return `GMT${offsetSeconds < 0 ? '-' : '+'}${digits}`;
}

/** @type {(type: string, value: string | undefined) => Text} */
const field = (type, value) => (value ? [{ type, value }] : []);

/**
 * @param {Text[]} texts
 * @param {string} separator
 */
function joinPresent(texts, separator) {
  /** @type {Text} */
  const joined = [];
  // Iterators would cost the engine more than the work itself.
  for (let index = 0; index < texts.length; index++) {
    const text = texts[index];
    if (text.length > 0 && joined.length > 0) joined.push({ type: 'literal', value: separator });
    for (let at = 0; at < text.length; at++) joined.push(text[at]);
  }
  return joined;
}

/**
 * Expands the styles to fields, or adds the default fields.
 * @param {Options} options
 * @param {Parts} parts
 * @returns {Options}
 */
export function withDefaults(options, parts) {
  choice(options, 'calendar', ['gregory', 'iso8601']);
  choice(options, 'numberingSystem', ['latn']);
  choice(options, 'dayPeriod', []);

  const hasDate = DATE_FIELDS.some((name) => options[name] !== undefined);
  const hasTime = TIME_FIELDS.some((name) => options[name] !== undefined);

  const dateStyle = choice(options, 'dateStyle', Object.keys(DATE_STYLES));
  const timeStyle = choice(options, 'timeStyle', Object.keys(TIME_STYLES));
  if (dateStyle || timeStyle) {
    const isWrongPart = (parts === 'date' && timeStyle) || (parts === 'time' && dateStyle);
    if (hasDate || hasTime || options.timeZoneName || isWrongPart) {
      throw new TypeError('dateStyle or timeStyle does not suit this function or its options');
    }
    return { ...options, ...DATE_STYLES[dateStyle ?? ''], ...TIME_STYLES[timeStyle ?? ''] };
  }

  if (parts === 'date') return hasDate ? options : { ...options, ...NUMERIC_DATE };
  if (parts === 'time') return hasTime ? options : { ...options, ...NUMERIC_TIME };
  if (hasDate || hasTime) return options;
  return { ...options, ...NUMERIC_DATE, ...(parts === 'both' ? NUMERIC_TIME : {}) };
}

/**
 * @param {number} value
 * @param {string | undefined} style
 */
function digitsOf(value, style) {
  if (style === undefined) return undefined;
  return style === '2-digit' ? String(value % 100).padStart(2, '0') : String(value);
}

/**
 * @param {string} words
 * @param {number} index
 * @param {string | undefined} style
 */
function wordOf(words, index, style) {
  if (style === undefined) return undefined;
  const word = words.split(' ')[index];
  return style === 'long' ? word : word.slice(0, style === 'short' ? 3 : 1);
}

/**
 * @param {Date} date
 * @param {Options} fields
 */
function dateText(date, fields) {
  const eraStyle = choice(fields, 'era', WORDS);
  if (eraStyle && !fields.year) throw unsupported('an era without a year', 'ask for it, too');

  // Years before 1 count backwards from 1.
  const isCommonEra = date.getUTCFullYear() > 0;
  const yearOfEra = isCommonEra ? date.getUTCFullYear() : 1 - date.getUTCFullYear();
  const era = field('era', eraStyle && ERAS[eraStyle][isCommonEra ? 1 : 0]);
  const yearDigits = field('year', digitsOf(yearOfEra, choice(fields, 'year', DIGITS)));
  const year = joinPresent([yearDigits, era], ' ');

  const day = field('day', digitsOf(date.getUTCDate(), choice(fields, 'day', DIGITS)));
  const weekdayStyle = choice(fields, 'weekday', WORDS);
  const weekday = field('weekday', wordOf(WEEKDAYS, date.getUTCDay(), weekdayStyle));

  const monthStyle = choice(fields, 'month', [...DIGITS, ...WORDS]);
  if (monthStyle === undefined) {
    if (fields.year && fields.day) {
      throw unsupported('a date that skips the month', 'ask for it, too');
    }
    return joinPresent([year, day, weekday], ' ');
  }

  let calendarDate;
  if (DIGITS.includes(monthStyle)) {
    const month = field('month', digitsOf(date.getUTCMonth() + 1, monthStyle));
    calendarDate = joinPresent([month, day, year], '/');
  } else {
    const month = field('month', wordOf(MONTHS, date.getUTCMonth(), monthStyle));
    calendarDate = joinPresent([joinPresent([month, day], ' '), year], fields.day ? ', ' : ' ');
  }
  if (fields.day) return joinPresent([weekday, calendarDate], ', ');
  return joinPresent([calendarDate, weekday], ' ');
}

/** @param {Options} fields */
export function hourCycleOf(fields) {
  const cycle = choice(fields, 'hourCycle', ['h11', 'h12', 'h23', 'h24']) ?? 'h12';
  if (fields.hour12 === undefined) return cycle;
  return fields.hour12 ? 'h12' : 'h23';
}

/**
 * @param {Date} date
 * @param {Options} fields
 */
function timeText(date, fields) {
  const hourStyle = choice(fields, 'hour', DIGITS);
  const hasMinute = Boolean(choice(fields, 'minute', DIGITS));
  const hasSecond = Boolean(choice(fields, 'second', DIGITS));
  const fractionDigits = integer(fields, 'fractionalSecondDigits', 1, 3);
  if ((hourStyle && hasSecond && !hasMinute) || (fractionDigits && !hasSecond)) {
    throw unsupported('a time that skips minutes or seconds', 'ask for them, too');
  }

  const isPadded = hasMinute && (hourStyle || hasSecond);
  const style = isPadded ? '2-digit' : 'numeric';
  const minute = field('minute', hasMinute ? digitsOf(date.getUTCMinutes(), style) : undefined);
  const second = field('second', hasSecond ? digitsOf(date.getUTCSeconds(), style) : undefined);
  const milliseconds = String(date.getUTCMilliseconds()).padStart(3, '0');
  const fraction = field('fractionalSecond', milliseconds.slice(0, fractionDigits ?? 0));
  const afterHour = joinPresent([joinPresent([minute, second], ':'), fraction], '.');
  if (!hourStyle) return afterHour;

  const cycle = hourCycleOf(fields);
  const hours = date.getUTCHours();
  if (cycle === 'h23' || cycle === 'h24') {
    const hour = field('hour', digitsOf(cycle === 'h24' ? hours || 24 : hours, '2-digit'));
    if (!hasMinute && fields.timeZoneName) return [...hour, ...field('literal', 'h')];
    return joinPresent([hour, afterHour], ':');
  }

  const hour = field('hour', digitsOf(cycle === 'h12' ? hours % 12 || 12 : hours % 12, hourStyle));
  const period = field('dayPeriod', hours < 12 ? 'AM' : 'PM');
  return joinPresent([joinPresent([hour, afterHour], ':'), period], ' ');
}
