// Reduces a bundle's source map to what `stack.js` needs, and embeds that in the bundle.
import { decode } from '@jridgewell/sourcemap-codec';

/** The free variable in the entry module that stands for the line table. */
export const LINE_TABLE = '__MILLRACE_LINE_TABLE__';

/** @param {{sources: string[], mappings: string}} map */
export const lineTableOf = ({ sources, mappings }) => ({ files: sources, runs: runsOf(mappings) });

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
 * @param {string} mappings
 */
function runsOf(mappings) {
  /** @type {number[][][]} */
  const lines = decode(mappings);

  /** @type {number[]} */
  const runs = [];
  for (const [line, segments] of lines.entries()) {
    for (const [column, file, sourceLine] of segments) {
      if (file === undefined) continue;
      const shift = sourceLine - line;
      if (runs.at(-2) !== file || runs.at(-1) !== shift) runs.push(line, column, file, shift);
    }
  }
  return runs;
}
