// `process`: the package of that name, which has no environment, with the SDK's queue.
const { nextTick } = require('../async/queue.js');
const { unavailable } = require('./unavailable.cjs');

/** @param {number[]} since */
function hrtime([seconds, nanoseconds] = [0, 0]) {
  const elapsed = hrtime.bigint() - BigInt(seconds) * 1_000_000_000n - BigInt(nanoseconds);
  return [Number(elapsed / 1_000_000_000n), Number(elapsed % 1_000_000_000n)];
}
hrtime.bigint = () => BigInt(Date.now()) * 1_000_000n;

/** @param {'log' | 'warn'} level */
const logStream = (level) => ({
  isTTY: false,
  /** @param {unknown} text */
  write(text) {
    console[level](String(text).trimEnd());
    return true;
  },
});

module.exports = Object.assign(require('process/browser.js'), {
  // Packages compare this to learn which features they may use. `versions.node` stays undefined,
  // since it would make them look for files.
  version: 'v20.0.0',
  platform: 'browser',
  env: { NODE_ENV: 'production' },
  nextTick,
  hrtime,
  stdout: logStream('log'),
  stderr: logStream('warn'),
  emitWarning: (/** @type {unknown} */ warning) => console.warn(String(warning)),
  exit: unavailable('process.exit'),
});
