// Runs the command line on a project file, beside a browser test.
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { promisify } from 'node:util'

/** Runs `millrace` on a project file, checks its exit code, and returns its JSON output. */
export async function runProject(text, words, { token, exitCode = 0 } = {}) {
  const cwd = mkdtempSync(`${tmpdir()}/project-`)
  writeFileSync(`${cwd}/millrace.yaml`, text)

  const options = { cwd, env: { ...process.env, MILLRACE_TOKEN: token } }
  const run = promisify(execFile)(process.env.MILLRACE_BIN, [...words, '--output', 'json'], options)
  const { code = 0, stdout, stderr } = await run.catch((failure) => failure)
  rmSync(cwd, { recursive: true })

  assert.equal(code, exitCode, stderr + stdout)
  return JSON.parse(stdout)
}
