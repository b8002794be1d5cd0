// Gives `dates.js` the time zones of the IANA database, as moment-timezone packs them. Only the
// data is bundled, and a zone is unpacked at its first use.
import packed from 'moment-timezone/data/packed/latest.json' with { type: 'json' };
import { useZones } from './dates.js';

/** @typedef {import('./dates.js').Zone} Zone */

const BASE_60 = '0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWX';

/**
 * American English abbreviates only these names, each with its offset in hours.
 * @type {Record<string, number>}
 */
const AMERICAN_NAMES = {
  ...{ ADT: -3, AST: -4, EDT: -4, EST: -5, CDT: -5, CST: -6, MDT: -6, MST: -7 },
  ...{ PDT: -7, PST: -8, AKDT: -8, AKST: -9, HDT: -9, HST: -10, GMT: 0 },
};

/**
 * Each zone's name and packed data, by its name in lower case.
 * @type {Map<string, {name: string, data: string, zone?: Zone}>}
 */
const entries = new Map();
for (const data of /** @type {string[]} */ (packed.zones)) {
  const name = data.slice(0, data.indexOf('|'));
  entries.set(name.toLowerCase(), { name, data });
}
for (const link of /** @type {string[]} */ (packed.links)) {
  const [target, name] = link.split('|');
  entries.set(name.toLowerCase(), { name, data: entries.get(target.toLowerCase())?.data ?? '' });
}

/** @param {string} text Minutes in base 60, with at most one digit for seconds after a point. */
function toSeconds(text) {
  const [minutes, seconds = '0'] = text.replace('-', '').split('.');
  let total = 0;
  for (const digit of minutes + seconds[0]) total = total * 60 + BASE_60.indexOf(digit);
  return text.startsWith('-') ? -total : total;
}

/**
 * @param {string} name
 * @param {string} data
 * @returns {Zone}
 */
function unpack(name, data) {
  const [, abbreviations, offsets, order, lengths] = data.split('|');
  const rules = offsets.split(' ').map((text, index) => {
    // The package counts offsets westwards.
    const offsetSeconds = 0 - toSeconds(text);
    const abbreviation = abbreviations.split(' ')[index];
    const isAmerican = AMERICAN_NAMES[abbreviation] * 3600 === offsetSeconds;
    return { offsetSeconds, shortName: isAmerican ? abbreviation : undefined };
  });

  // The first period's length counts from 1970. The data reaches centuries ahead, so a period's
  // end is computed only when a date needs it.
  const periodLengths = lengths === '' ? [] : lengths.split(' ');
  /** @type {number[]} */
  const endsMs = [];

  /** @param {number} ms */
  function ruleAt(ms) {
    while (endsMs.length < periodLengths.length && (endsMs.at(-1) ?? -Infinity) <= ms) {
      endsMs.push((endsMs.at(-1) ?? 0) + toSeconds(periodLengths[endsMs.length]) * 1000);
    }

    let period = endsMs.length;
    while (period > 0 && endsMs[period - 1] > ms) period--;
    return rules[BASE_60.indexOf(order[period])];
  }
  return { name, ruleAt };
}

useZones((name) => {
  const entry = entries.get(name.toLowerCase());
  if (!entry) throw new RangeError(`Invalid time zone specified: ${name}`);
  return (entry.zone ??= unpack(entry.name, entry.data));
});
