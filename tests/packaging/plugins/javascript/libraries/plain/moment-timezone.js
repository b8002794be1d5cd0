import moment from 'moment-timezone';

export default () => moment.utc('2026-07-01T10:00').tz('Europe/Berlin').format();
