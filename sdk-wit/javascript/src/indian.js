// Writes a date in India's national calendar. @js-temporal/polyfill needs one in order to load.
import { zoneOf } from './dates.js';
import { unsupported } from './options.js';

const DAY_MS = 86_400_000;

/** The calendar's year starts so many days after the Gregorian one, whose leap years it shares. */
const DAYS_BEHIND = 80;
const YEARS_BEHIND = 78;

/** @param {number} year */
const newYearMs = (year) => new Date(0).setUTCFullYear(year);

/**
 * @param {Date} date A valid date.
 * @param {import('./options.js').Options} options
 */
export function formatIndianDate(date, options) {
  if (Object.keys(options).some((name) => name !== 'timeZone')) {
    throw unsupported('options for the Indian calendar', 'pass only timeZone');
  }

  const offsetMs = zoneOf(options).ruleAt(date.getTime()).offsetSeconds * 1000;
  const shiftedMs = date.getTime() + offsetMs - DAYS_BEHIND * DAY_MS;
  const year = new Date(shiftedMs).getUTCFullYear();
  const daysInYear = (newYearMs(year + 1) - newYearMs(year)) / DAY_MS;

  // The first month has the leap day.
  const monthLengths = [daysInYear - 335, 31, 31, 31, 31, 31, 30, 30, 30, 30, 30, 30];
  let day = Math.floor((shiftedMs - newYearMs(year)) / DAY_MS);
  let month = 0;
  while (day >= monthLengths[month]) day -= monthLengths[month++];
  return `${month + 1}/${day + 1}/${year - YEARS_BEHIND} Śaka`;
}
