import parsePhoneNumber from 'libphonenumber-js';

export default () => parsePhoneNumber('(213) 373-4253', 'US').formatInternational();
