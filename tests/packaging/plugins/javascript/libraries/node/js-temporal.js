import { Temporal } from '@js-temporal/polyfill';

export default (zone) => {
  const time = Temporal.Instant.from('2026-03-29T00:30:00Z').toZonedDateTimeISO(zone);
  const nextMonth = time.add({ months: 1 });
  const texts = [time.toPlainDate().toLocaleString('en-US'), time.until(nextMonth).toString()];
  return [time.add({ hours: 1 }).toString(), nextMonth.toString(), ...texts];
};

export const inputs = ['UTC', 'Europe/Berlin', 'america/new_york', 'Asia/Kolkata'];
