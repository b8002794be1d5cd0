import { DateTime } from 'luxon';

export default (zone) => {
  const time = DateTime.fromISO('2026-03-28T12:00:00Z', { zone }).plus({ days: 1 });
  const age = time.diff(time.startOf('month'), ['days', 'hours']);
  const texts = [time.toFormat('cccc d LLL HH:mm ZZZZ'), time.toLocaleString(DateTime.DATE_FULL)];
  return [time.toISO(), ...texts, age.toFormat('dd hh')];
};

export const inputs = ['utc', 'Europe/Berlin', 'America/New_York'];
