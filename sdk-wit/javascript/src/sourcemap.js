// Reduces a bundle's source map to what `stack.js` needs, and embeds that in the bundle.
import { decode } from '@jridgewell/sourcemap-codec';
import { SDK_PREFIX } from './stack.js';

/** The free variable in the entry module that stands for the line table. */
export const LINE_TABLE = '__MILLRACE_LINE_TABLE__';

/** @typedef {{sources: string[], mappings: string}} SourceMap */

/**
 * @param {SourceMap} map
 * @returns {import('./stack.js').LineTable}
 */
export const lineTableOf = (map) => ({ files: map.sources, runs: runsOf(map).join() });

/**
 * Replaces `LINE_TABLE`. The table has no line break, so the code stays where the map says.
 * @param {string} code
 * @param {import('./stack.js').LineTable} table
 */
export function embedLineTable(code, table) {
  const start = code.lastIndexOf(LINE_TABLE);
  return code.slice(0, start) + JSON.stringify(table) + code.slice(start + LINE_TABLE.length);
}

/**
 * Returns the `runs` of a `LineTable`.
 * @param {SourceMap} map
 */
function runsOf({ sources, mappings }) {
  /** @type {number[][][]} */
  const lines = decode(mappings);

  /** @type {number[]} */
  const runs = [];
  for (const [line, segments] of lines.entries()) {
    for (const [column, file, sourceLine] of segments) {
      if (file === undefined) continue;
      // Traces leave out the SDK's frames, so its lines need not be known.
      const shift = sources[file].startsWith(SDK_PREFIX) ? 0 : sourceLine - line;
      if (runs.at(-2) !== file || runs.at(-1) !== shift) runs.push(line, column, file, shift);
    }
  }
  return runs;
}
