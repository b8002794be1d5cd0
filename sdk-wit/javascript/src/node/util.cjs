// `node:util`: the package of that name, with the classes that it lacks.
const { moduleWith } = require('./unavailable.cjs');

module.exports = moduleWith('util', { ...require('util/'), TextDecoder, TextEncoder });
