// `node:os`: only what does not describe a machine.
const { moduleWith } = require('./unavailable.cjs');

module.exports = moduleWith('os', { EOL: '\n', endianness: () => 'LE', platform: () => 'browser' });
