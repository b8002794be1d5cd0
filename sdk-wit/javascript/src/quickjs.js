// What JavaScript has in browsers and in Node.js, and the engine of plugins has not: the build puts
// this in front of each plugin.
import * as native from 'local:init/module-loader';
import { write } from 'millrace:plugin/log@0.1.0';
// Comes first, since other modules create encoders while they load.
import './text.js';
import { useNativeJson } from './digits.js';
import { useNativePaths } from './document.js';
import './random.js';
import { logLines, setLineTable } from './stack.js';
import { useNativeCodec } from './utf8.js';

globalThis.self ??= globalThis;

const shown = (value) => {
  if (value instanceof Error) return `${value}\n${value.stack}`;
  return typeof value === 'string' ? value : JSON.stringify(value);
};
let isBuilt = false;

/** Enables the log and the native code. Neither can be called while the build loads the modules. */
export function finishBuild(lineTable) {
  isBuilt = true;
  setLineTable(lineTable);
  useNativeCodec(native);
  useNativeJson(native);
  useNativePaths(native);
}

/**
 * @param {string} level
 * @param {string} message
 */
function log(level, message) {
  for (const line of logLines(message)) write(level, line.toWellFormed());
}

const logger =
  (level) =>
  (...values) =>
    isBuilt && log(level, values.map(shown).join(' '));

globalThis.console ??= {
  debug: logger('debug'),
  log: logger('info'),
  info: logger('info'),
  warn: logger('warn'),
  error: logger('error'),
};
