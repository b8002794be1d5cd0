// Builds a plugin, and runs it in the broker's sandbox.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';

/** Returns the report of `plugin test`. A case with an `expect` must meet it. */
export function runInSandbox(source, caseFile) {
  const component = source.replace(/\.js$/, '.wasm');
  const build = spawnSync('node_modules/.bin/millrace-plugin', [source, component]);
  assert.equal(build.status, 0, `${build.stderr}`);

  const file = source.replace(/\.js$/, '.cases.json');
  writeFileSync(file, JSON.stringify({ config: {}, ...caseFile }));
  const command = ['plugin', 'test', component, '--cases', file, '--output', 'json'];
  const { status, stdout, stderr } = spawnSync(process.env.MILLRACE_BIN, command);
  assert.equal(status, 0, `${stdout}${stderr}`);
  return JSON.parse(stdout);
}

/** The data of a result's output, or else its whole answer. */
export const dataOf = ({ answer }) => answer.outputs?.[0].data ?? answer;
