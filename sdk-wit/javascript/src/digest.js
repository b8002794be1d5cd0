// Identifies a component by what it was built from. Its own bytes cannot serve: they hold a
// snapshot of the engine's memory, which differs between builds.
import { createHash } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { appendCustomSection } from './link.js';

/** The custom section from which `wasm:` in `millrace.yaml` takes a plugin's version. */
const SECTION = 'millrace-source-digest';

const TOOLS = ['componentize-qjs', 'esbuild'];

/**
 * Appends the SHA-256 of the build's inputs and tools to a component.
 * @param {Buffer} component
 * @param {Record<string, unknown>} inputs JSON values without absolute paths or times.
 */
export async function appendSourceDigest(component, inputs) {
  const require = createRequire(import.meta.url);
  const versions = TOOLS.map((tool) => [tool, require(`${tool}/package.json`).version]);
  const linker = await readText(new URL('link.js', import.meta.url));

  const digest = createHash('sha256').update(JSON.stringify({ inputs, versions, linker }));
  return appendCustomSection(component, SECTION, digest.digest('hex'));
}

/**
 * Reads a file with the same result whether or not Git has converted its line ends.
 * @param {URL} file
 */
export async function readText(file) {
  const text = await readFile(file, 'utf8');
  return text.replaceAll('\r\n', '\n');
}
