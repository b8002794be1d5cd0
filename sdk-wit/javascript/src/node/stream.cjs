// `node:stream`: the package `readable-stream`, which needs an `AbortController`.
/** @type {any} */
const aborting = require('abort-controller/dist/abort-controller.js');

globalThis.AbortController ??= aborting.AbortController;
globalThis.AbortSignal ??= aborting.AbortSignal;

module.exports = require('readable-stream');
