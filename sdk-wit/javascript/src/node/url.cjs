// `node:url`: the older functions of the package `url`, and the classes of core-js.
require('core-js/stable/url/index.js');
const { moduleWith } = require('./unavailable.cjs');

module.exports = moduleWith('url', { ...require('url/'), URL, URLSearchParams });
