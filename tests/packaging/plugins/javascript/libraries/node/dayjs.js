import dayjs from 'dayjs';
import timezone from 'dayjs/plugin/timezone.js';
import utc from 'dayjs/plugin/utc.js';

dayjs.extend(utc);
dayjs.extend(timezone);

export default () => [
  dayjs('2026-07-01T10:00:00Z').tz('Europe/Berlin').format(),
  dayjs.tz('2026-01-01 00:30', 'Asia/Kolkata').toISOString(),
];
