// Translates the engine's stack traces from the bundle to the plugin's source files.

/**
 * @typedef {object} LineTable
 * @property {string[]} files
 * @property {string} runs Four numbers for each stretch of the bundle: the line and column of its
 *   start, from 0; the index of its file; and what to add to get that file's line. They are joined
 *   by commas, since an array literal would take much more of the engine's memory.
 */

const RUN_LENGTH = 4;

/** What the names of the SDK's own files start with. */
export const SDK_PREFIX = 'millrace-plugin/';

const BUNDLE_POSITION = /[^\s(]*bundle\.mjs:(\d+):(\d+)/;

/** @type {{files: string[], runs: Int32Array}} */
let table = { files: [], runs: new Int32Array() };

/** @param {LineTable} lineTable */
export function setLineTable({ files, runs }) {
  table = { files, runs: parseRuns(runs) };
}

/**
 * Avoids a string for each number, whose memory would stay in the component.
 * @param {string} text
 */
function parseRuns(text) {
  const runs = new Int32Array(text.length - text.replaceAll(',', '').length + 1);
  let index = 0;
  for (const [number] of text.matchAll(/[^,]+/g)) runs[index++] = Number(number);
  return runs;
}

/**
 * Splits a message with a stack trace into lines that name source files. The frames through which
 * the SDK called the plugin are left out. Any other message stays in one piece.
 * @param {string} message
 */
export function logLines(message) {
  if (!message.includes('bundle.mjs:')) return [message];

  const lines = [];
  for (const line of message.split('\n')) {
    const match = BUNDLE_POSITION.exec(line);
    const position = match && sourcePosition(Number(match[1]) - 1, Number(match[2]) - 1);
    // The bundler's helpers have no position.
    const isOfSdk = match && (!position || position.startsWith(SDK_PREFIX));
    if (isOfSdk && line.startsWith('    at ')) continue;
    if (line === '' || line.endsWith(' (native)')) continue;

    lines.push(position ? line.replace(BUNDLE_POSITION, () => position) : line);
  }
  return lines;
}

/**
 * Returns `FILE:LINE` for a position in the bundle.
 * @param {number} line
 * @param {number} column
 */
function sourcePosition(line, column) {
  const { files, runs } = table;

  // Counts the runs that start at or before the position.
  let low = 0;
  let high = runs.length / RUN_LENGTH;
  while (low < high) {
    const middle = (low + high) >> 1;
    const order = runs[middle * RUN_LENGTH] - line || runs[middle * RUN_LENGTH + 1] - column;
    if (order <= 0) low = middle + 1;
    else high = middle;
  }
  if (low === 0) return undefined;

  const start = (low - 1) * RUN_LENGTH;
  return `${files[runs[start + 2]]}:${line + runs[start + 3] + 1}`;
}
