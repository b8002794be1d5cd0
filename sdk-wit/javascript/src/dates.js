// Formats dates for the locale en-US and the time zone UTC.
import { choice, integer, unsupported } from './options.js';

/** @import { Options } from './options.js' */
/** @typedef {'date' | 'time' | 'both'} Parts What the calling function shows by default. */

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

/** @type {Record<string, string>} */
const ZONE_NAMES = { short: 'UTC', long: 'Coordinated Universal Time' };

/**
 * @param {Date} date A valid date.
 * @param {Options} options
 * @param {Parts} parts
 */
export function formatDate(date, options, parts) {
  const { timeZone = 'UTC' } = options;
  if (!/^(Etc\/)?(UTC|GMT)$/i.test(timeZone)) {
    const remedy = "use 'UTC', or a package with its own time zones";
    throw unsupported(`the time zone '${timeZone}'`, remedy);
  }
  choice(options, 'calendar', ['gregory']);
  choice(options, 'numberingSystem', ['latn']);
  choice(options, 'era', []);
  choice(options, 'dayPeriod', []);

  const fields = withDefaults(options, parts);
  const zoneStyle = choice(fields, 'timeZoneName', Object.keys(ZONE_NAMES));
  const day = dateText(date, fields);
  const time = joinPresent([timeText(date, fields), zoneStyle && ZONE_NAMES[zoneStyle]], ' ');

  if (fields.month === 'long') return joinPresent([day, time], ' at ');
  const isOnlyWeekday = !fields.year && !fields.month && !fields.day;
  const isPlainClock = !zoneStyle && (fields.minute || time.endsWith('M'));
  return joinPresent([day, time], isOnlyWeekday && isPlainClock ? ' ' : ', ');
}

/**
 * @param {(string | undefined)[]} texts
 * @param {string} separator
 */
const joinPresent = (texts, separator) => texts.filter(Boolean).join(separator);

/**
 * Expands the styles to fields, or adds the default fields.
 * @param {Options} options
 * @param {Parts} parts
 * @returns {Options}
 */
function withDefaults(options, parts) {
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
  return hasDate || hasTime ? options : { ...options, ...NUMERIC_DATE, ...NUMERIC_TIME };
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
  // Years before 1 count backwards from 1.
  const yearOfEra = date.getUTCFullYear() > 0 ? date.getUTCFullYear() : 1 - date.getUTCFullYear();
  const year = digitsOf(yearOfEra, choice(fields, 'year', DIGITS));
  const day = digitsOf(date.getUTCDate(), choice(fields, 'day', DIGITS));
  const weekday = wordOf(WEEKDAYS, date.getUTCDay(), choice(fields, 'weekday', WORDS));

  const monthStyle = choice(fields, 'month', [...DIGITS, ...WORDS]);
  if (monthStyle === undefined) {
    if (year && day) throw unsupported('a date that skips the month', 'ask for it, too');
    return joinPresent([year, day, weekday], ' ');
  }

  let calendarDate;
  if (DIGITS.includes(monthStyle)) {
    calendarDate = joinPresent([digitsOf(date.getUTCMonth() + 1, monthStyle), day, year], '/');
  } else {
    const month = wordOf(MONTHS, date.getUTCMonth(), monthStyle);
    calendarDate = joinPresent([joinPresent([month, day], ' '), year], day ? ', ' : ' ');
  }
  if (day) return joinPresent([weekday, calendarDate], ', ');
  return joinPresent([calendarDate, weekday], ' ');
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
  const minute = hasMinute ? digitsOf(date.getUTCMinutes(), style) : undefined;
  const second = hasSecond ? digitsOf(date.getUTCSeconds(), style) : undefined;
  const fraction = String(date.getUTCMilliseconds()).padStart(3, '0').slice(0, fractionDigits ?? 0);
  const afterHour = joinPresent([joinPresent([minute, second], ':'), fraction], '.');
  if (!hourStyle) return afterHour;

  let cycle = choice(fields, 'hourCycle', ['h11', 'h12', 'h23', 'h24']) ?? 'h12';
  if (fields.hour12 !== undefined) cycle = fields.hour12 ? 'h12' : 'h23';

  const hours = date.getUTCHours();
  if (cycle === 'h23' || cycle === 'h24') {
    const hour = digitsOf(cycle === 'h24' ? hours || 24 : hours, '2-digit');
    return !hasMinute && fields.timeZoneName ? `${hour}h` : joinPresent([hour, afterHour], ':');
  }
  const hour = digitsOf(cycle === 'h12' ? hours % 12 || 12 : hours % 12, hourStyle);
  return `${joinPresent([hour, afterHour], ':')} ${hours < 12 ? 'AM' : 'PM'}`;
}
