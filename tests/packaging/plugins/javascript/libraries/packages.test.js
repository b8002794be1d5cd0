// Each folder of samples becomes one plugin, whose results must be those of Node.js.
import assert from 'node:assert/strict';
import { readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { dataOf, runInSandbox } from './sandbox.js';

const FOLDERS = ['plain', 'node', 'async', 'intl'];

const samplesIn = (folder) => readdirSync(folder).map((name) => `./${folder}/${name}`);

function pluginOf(files, isAsync) {
  return `${files.map((file, index) => `import sample${index} from '${file}';`).join('\n')}
    const samples = [${files.map((_, index) => `sample${index}`)}];
    export default class {
      static description = { name: 'samples', version: '1.0.0', summary: 'Runs samples.' };
      wishes = { body: true };
      ${isAsync ? 'async' : ''} transform(event) {
        const { index, input } = event.json();
        return [{ data: [${isAsync ? 'await' : ''} samples[index](input)] }];
      }
    }`;
}

for (const folder of FOLDERS) {
  test(`the packages in ${folder} give the results of Node.js`, async (context) => {
    const files = samplesIn(folder);
    const calls = [];
    for (const [index, file] of files.entries()) {
      const { default: sample, inputs = [''] } = await import(file);
      for (const input of inputs) calls.push({ file, index, input, result: await sample(input) });
    }

    writeFileSync(`${folder}.js`, pluginOf(files, folder === 'async'));
    const cases = calls.map(({ index, input }) => ({ event: { data: { index, input } } }));
    const { results } = runInSandbox(`${folder}.js`, { cases });

    for (const [position, { file, input, result }] of calls.entries()) {
      await context.test(`${file} ${input}`, () => {
        assert.deepEqual(dataOf(results[position]), JSON.parse(JSON.stringify([result])));
      });
    }
  });
}

test('the page lists exactly the packages that run here', () => {
  const packageOf = (file) => /from '((@[^/]+\/)?[^/']+)/.exec(readFileSync(file, 'utf8'))[1];
  const [paragraph] = /^From npm:.*?\n$/ms.exec(readFileSync(process.env.PAGE, 'utf8'));
  const listed = [...paragraph.matchAll(/`(.+?)`/g)].map(([, name]) => name);
  assert.deepEqual(listed.sort(), FOLDERS.flatMap(samplesIn).map(packageOf).sort());
});
