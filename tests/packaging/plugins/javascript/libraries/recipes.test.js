// The JavaScript recipes of "Use a library", as the page has them.
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { runInSandbox } from './sandbox.js';
import signed from './tokens.json' with { type: 'json' };

function checkRecipe(name, caseFile) {
  const blocks = readFileSync(process.env.PAGE, 'utf8').split(/^```\w*\n/m);
  const source = blocks.find((block) => block.startsWith(`// ${name}\n`));
  assert.ok(source, `the page has no block ${name}`);

  writeFileSync(name, source);
  assert.equal(runInSandbox(name, caseFile).results.length, caseFile.cases.length);
}

test('the recipe for Avro reads schemas from a lookup', () => {
  const fields = [
    { name: 'id', type: 'long' },
    { name: 'sku', type: 'string' },
  ];
  const order = { id: 3, sku: 'é' };
  const binary = (hex) => ({
    datacontenttype: 'application/avro',
    data_base64: Buffer.from(hex, 'hex').toString('base64'),
  });
  checkRecipe('avro.js', {
    lookups: { schemas: { rows: { 7: { type: 'record', name: 'Order', fields } } } },
    cases: [
      { event: binary('00000000070604c3a9'), expect: { outputs: [{ data: order }] } },
      { event: binary('000000000806'), expect: { reject: 'unknown_schema' } },
      { event: binary('01'), expect: { reject: 'not_avro' } },
    ],
  });
});

test('the recipe for a JWT admits only a valid token', () => {
  const { pem, token, forged, expired } = signed.RS256;
  const refused = [forged, expired, signed.ES256.token, undefined];
  checkRecipe('jwt.js', {
    config: { publicKey: pem },
    cases: [
      { event: { token }, expect: { outputs: [{ attributes: { user: 'ann', token: null } }] } },
      ...refused.map((token) => ({ event: { token }, expect: { reject: 'bad_token' } })),
    ],
  });
});

test('the recipe for GeoIP imports its database', () => {
  const countries = { '192.0.2.1': 'FR', '2001:db8::1': 'JP', '203.0.113.1': 'unknown' };
  const cases = Object.entries(countries).map(([ip, country]) => ({
    event: { data: { ip } },
    expect: { outputs: [{ attributes: { country } }] },
  }));
  checkRecipe('geoip.js', { cases });
});
