// What JavaScript has in browsers and in Node.js, and the engine of plugins has not: the build puts
// this in front of each plugin.
import { write } from 'millrace:plugin/log@0.1.0';
import './random.js';
import { Decoder, Encoder } from './text.js';

globalThis.self ??= globalThis;
globalThis.TextDecoder ??= Decoder;
globalThis.TextEncoder ??= Encoder;

const shown = (value) => {
  if (value instanceof Error) return `${value}\n${value.stack}`;
  return typeof value === 'string' ? value : JSON.stringify(value);
};
let isBuilt = false;

/** Enables the log. There is none while the build loads the modules. */
export function finishBuild() {
  isBuilt = true;
}

const logger =
  (level) =>
  (...values) =>
    isBuilt && write(level, values.map(shown).join(' ').toWellFormed());

globalThis.console ??= {
  debug: logger('debug'),
  log: logger('info'),
  info: logger('info'),
  warn: logger('warn'),
  error: logger('error'),
};
