// `node:timers`.
module.exports = { ...require('../async/queue.js') };
