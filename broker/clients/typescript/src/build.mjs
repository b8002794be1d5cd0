// Builds the package. Node.js gets the CommonJS build for both `require` and `import`, so that each
// class exists once and `instanceof` holds. Bundlers get the ES modules for both, through the
// condition `module`, since an ES module bundle cannot `require` the modules of Node.js.

import { execFileSync, execSync } from 'node:child_process'
import { existsSync, rmSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import process from 'node:process'

const require = createRequire(import.meta.url)

/** @param {string[]} flags */
function compile(...flags) {
  // This is TypeScript 7. The name `typescript` has version 6, whose API typescript-eslint needs.
  const tsc = 'node_modules/@typescript/native/bin/tsc'
  execFileSync(process.execPath, [tsc, ...flags], { stdio: 'inherit' })
}

// `npm install FOLDER` runs this script, but does not install the folder's own tools. The flags
// override what that outer npm passes on in the environment.
if (!existsSync('node_modules/@typescript/native')) {
  const flags = '--prefix . --global=false --include=dev --ignore-scripts --no-audit --no-fund'
  execSync(`npm ci ${flags}`, { stdio: ['ignore', 'ignore', 'inherit'] })
}

rmSync('dist', { recursive: true, force: true })
compile('--noCheck')
compile(
  '--module', 'commonjs', '--verbatimModuleSyntax', 'false', '--esModuleInterop',
  '--declaration', '--outDir', 'dist/cjs',
)
writeFileSync('dist/cjs/package.json', '{ "type": "commonjs" }\n')
const names = Object.keys(require('../dist/cjs/index.js'))
writeFileSync('dist/index.js', `export { ${names.join(', ')} } from './cjs/index.js'\n`)
