// Compiles a bundle's `async` functions to generators, which use the global `Promise`. The engine's
// own `await` would use promises whose callbacks never run: see `promise.js`.
import { transform } from 'esbuild';

/** @typedef {{code: string, map: import('../sourcemap.js').SourceMap}} Bundle */

const HOST_IMPORT = /^import .* from "(millrace|wasi|local):.*";$/gm;
const EXPORTS = /^export \{([\w\s,]*)\};$(?![^]*^export \{)/m;

/** A variable would be renamed or removed. */
const LOADING = "globalThis[Symbol.for('millrace-plugin.loading')]";

/**
 * @param {Bundle} bundle
 * @returns {Promise<Bundle>}
 */
export async function lowerAsync(bundle) {
  try {
    return await lower(bundle);
  } catch (error) {
    if (!String(error).includes('Top-level await')) throw error;
    return lowerAsFunction(bundle);
  }
}

/**
 * esbuild cannot compile a top-level `await`, so the module's code moves into a function. Each line
 * stays where the source map has it.
 * @param {Bundle} bundle
 */
async function lowerAsFunction({ code, map }) {
  const imports = code.match(HOST_IMPORT) ?? [];
  const exported = (EXPORTS.exec(code)?.[1] ?? '').split(',').map((entry) => entry.trim());
  const locals = exported.map((entry) => entry.split(' as ')[0]);
  const names = exported.map((entry) => entry.split(' as ').at(-1));

  const body = code.replace(HOST_IMPORT, '').replace(EXPORTS, `return [${locals}];`);
  const wrapped = `${LOADING} = (async () => {${body}\n})();\n${imports.join('\n')}`;
  const lowered = await lower({ code: wrapped, map });

  const aliases = names.map((name) => `__exported_${name}`);
  const list = names.map((name, index) => `${aliases[index]} as ${name}`);
  const ending = `const [${aliases}] = await ${LOADING};\nexport { ${list} };\n`;
  return { code: lowered.code + ending, map: lowered.map };
}

/** @param {Bundle} bundle */
async function lower({ code, map }) {
  // esbuild treats the names of sources as URLs, and leaves numbers as they are.
  const numbered = { ...map, sources: map.sources.map((_, index) => `${index}`) };
  const base64 = Buffer.from(JSON.stringify(numbered)).toString('base64');
  const url = `data:application/json;base64,${base64}`;
  const lowered = await transform(`${code}\n//# sourceMappingURL=${url}`, {
    format: 'esm',
    supported: { 'async-await': false },
    sourcemap: 'external',
    sourcesContent: false,
    logLevel: 'silent',
  });

  /** @type {Bundle['map']} */
  const { sources, mappings } = JSON.parse(lowered.map);
  const names = sources.map((index) => map.sources[Number(index)]);
  return { code: lowered.code, map: { sources: names, mappings } };
}
