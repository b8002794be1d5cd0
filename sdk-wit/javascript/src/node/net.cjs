// `node:net`: only the tests for addresses, which need no network.
const { moduleWith } = require('./unavailable.cjs');

/** @param {unknown} text */
function isIPv4(text) {
  const bytes = String(text).split('.');
  return bytes.length === 4 && bytes.every((byte) => /^(0|[1-9]\d*)$/.test(byte) && +byte < 256);
}

/** @param {unknown} text */
function isIPv6(text) {
  const address = String(text)
    .replace(/%[\w.:-]+$/, '')
    .replace(/(?<=:)[\d.]+$/, (ending) => (isIPv4(ending) ? '0:0' : ending));

  const halves = address.split('::');
  const groups = halves.flatMap((half) => (half === '' ? [] : half.split(':')));
  if (!groups.every((group) => /^[\da-f]{1,4}$/i.test(group))) return false;
  return halves.length === 1 ? groups.length === 8 : halves.length === 2 && groups.length < 8;
}

/** @param {unknown} text */
function isIP(text) {
  if (isIPv4(text)) return 4;
  return isIPv6(text) ? 6 : 0;
}

module.exports = moduleWith('net', { isIP, isIPv4, isIPv6 });
