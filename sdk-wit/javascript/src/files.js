// Says which imported files are binary, for the build and, as a module hook, for Node.js.
import { readFileSync } from 'node:fs';

/** Whether a file has an extension that means neither code nor JSON. */
export const isDataFile = (/** @type {string} */ path) =>
  /\.[^./\\]+$/.test(path) && !/\.([cm]?[jt]s|[jt]sx|json|css|node)$/.test(path);

/**
 * Loads a data file as the build does: `.txt` as a string, and any other as a `Uint8Array`.
 * @type {import('node:module').LoadHookSync}
 */
export function load(url, context, loadAsUsual) {
  const file = new URL(url);
  const isData = file.protocol === 'file:' && isDataFile(file.pathname);
  // `require` has its own loaders for other extensions.
  if (!isData || context.conditions?.includes('require')) return loadAsUsual(url, context);

  const content = readFileSync(file);
  const value = file.pathname.endsWith('.txt')
    ? JSON.stringify(content.toString())
    : `new Uint8Array(Buffer.from('${content.toString('base64')}', 'base64'))`;
  return { format: 'module', source: `export default ${value};`, shortCircuit: true };
}
