// Says which imported files are binary, for the build and, as a module hook, for Node.js.
import { readFile } from 'node:fs/promises';

/** Whether a file has an extension that means neither code nor JSON. */
export const isDataFile = (/** @type {string} */ path) =>
  /\.[^./\\]+$/.test(path) && !/\.([cm]?[jt]s|[jt]sx|json|css|node)$/.test(path);

/**
 * Loads a data file as the build does: `.txt` as a string, and any other as a `Uint8Array`.
 * @param {string} url
 * @param {object} context
 * @param {(url: string, context: object) => Promise<object>} loadAsUsual
 */
export async function load(url, context, loadAsUsual) {
  const file = new URL(url);
  if (file.protocol !== 'file:' || !isDataFile(file.pathname)) return loadAsUsual(url, context);

  const content = await readFile(file);
  const value = file.pathname.endsWith('.txt')
    ? JSON.stringify(content.toString())
    : `new Uint8Array(Buffer.from('${content.toString('base64')}', 'base64'))`;
  return { format: 'module', source: `export default ${value};`, shortCircuit: true };
}
