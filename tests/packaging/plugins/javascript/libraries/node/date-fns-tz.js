import { TZDate } from '@date-fns/tz';

export default () => [
  new TZDate('2026-07-01T10:00:00Z', 'Europe/Berlin').getHours(),
  new TZDate(2026, 2, 8, 12, 'America/New_York').toISOString(),
];
