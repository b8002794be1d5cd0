// `node:tty`, which packages ask before they colour their output.
const { moduleWith } = require('./unavailable.cjs');

module.exports = moduleWith('tty', { isatty: () => false });
