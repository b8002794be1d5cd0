// A plugin that runs the check that an event's subject names.
import assert from 'node:assert/strict';
import crypto from 'node:crypto';
import { once, EventEmitter } from 'node:events';
import { readFileSync } from 'node:fs';
import net from 'node:net';
import { EOL } from 'node:os';
import path from 'path';
import querystring from 'node:querystring';
import { Readable, Transform, Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { StringDecoder } from 'node:string_decoder';
import { setTimeout as sleep } from 'node:timers/promises';
import { parse } from 'node:url';
import util from 'util';
import zlib from 'node:zlib';

const ZONES = `UTC Europe/Berlin Europe/London America/New_York America/Havana America/St_Johns
  Asia/Kathmandu Asia/Shanghai Australia/Lord_Howe Pacific/Honolulu US/Pacific`.split(/\s+/);
const MOMENTS = ['1985-01-15T12:00Z', '2025-03-30T00:59:59Z', '2025-03-30T01:00Z'];

const ADDRESSES = ['192.0.2.1', '192.0.2.01', '::', '::ffff:192.0.2.1', '1::2::3', '1:2:3', 'a'];

/** Checks whose results must be those of Node.js. */
export const LIKE_NODE = {
  async order() {
    const steps = [];
    setTimeout(() => steps.push('late'), 200);
    setTimeout(() => steps.push('early'), 1);
    clearTimeout(setTimeout(() => steps.push('cleared'), 1));
    Promise.resolve().then(() => steps.push('promise'));
    queueMicrotask(() => steps.push('microtask'));
    await sleep(300);
    return steps;
  },
  combinators: async () => [
    await Promise.allSettled([1, Promise.reject(2)]),
    await Promise.any([Promise.reject(1), sleep(1, 2)]),
    await Promise.race([sleep(200, 'slow'), Promise.resolve('fast').finally(() => {})]),
  ],
  async streams() {
    const chunks = [];
    const upper = new Transform({ transform: (chunk, _, done) => done(null, `${chunk}!`) });
    const sink = new Writable({ write: (chunk, _, done) => done(void chunks.push(`${chunk}`)) });
    await pipeline(Readable.from(['a', 'b']), upper, sink);
    for await (const item of Readable.from([1, 2])) chunks.push(item);
    return chunks;
  },
  events() {
    const emitter = new EventEmitter();
    process.nextTick(() => emitter.emit('done', 1));
    return once(emitter, 'done');
  },
  zlib: async () => [
    `${zlib.gunzipSync(zlib.gzipSync('é'.repeat(50)))}`,
    `${await util.promisify(zlib.inflate)(zlib.deflateSync('text'))}`,
  ],
  buffer: () => [Buffer.from('-_8', 'base64url'), Buffer.from('ÿ?>').toString('base64url')],
  hashes: () => [
    crypto.createHash('md5').update('é').digest('hex'),
    crypto.createHmac('sha512', 'dummy').update('a').update('b').digest('base64'),
  ],
  modules: () => [
    assert.deepEqual({ a: [1] }, { a: [1] }),
    path.join('a', '..', 'b'),
    querystring.parse('a=1&a=%C3%A9'),
    new StringDecoder().write(Buffer.from([0x61, 0xc3])),
    parse('https://shop.invalid/a?b=1').query,
    util.format('%s: %j', 'a', [1]) + EOL,
    ADDRESSES.map(net.isIP),
  ],
  ...Object.fromEntries(ZONES.map((timeZone) => [timeZone, () => zoneSamples(timeZone)])),
};

function zoneSamples(timeZone) {
  const long = new Intl.DateTimeFormat('en-US', { timeZone, timeZoneName: 'longOffset' });
  const parts = Intl.DateTimeFormat('en', { timeZone, hourCycle: 'h23', timeStyle: 'long' });
  return MOMENTS.map((moment) => new Date(moment)).map((date) => [
    // Versions of Node.js differ in whether they show an offset of zero.
    long.format(date).replace('+00:00', ''),
    parts.formatToParts(date),
    date.toLocaleString('en-US', { timeZone, era: 'short' }),
  ]);
}

let leaked = 0;

const OF_SANDBOX = {
  async hour() {
    const start = Date.now();
    await sleep(3_600_000);
    return Date.now() - start;
  },
  leave() {
    setTimeout(() => leaked++, 10);
    return 'left';
  },
  leaked: () => sleep(100).then(() => leaked),
  never: () => new Promise(() => {}),
  interval: () => new Promise(() => setInterval(() => {}, 10)),
  forgotten: () => void Promise.reject(new Error('not awaited')),
  file: () => readFileSync('a'),
  cipher: () => crypto.createCipheriv(),
  zone: () => new Intl.DateTimeFormat('en-US', { timeZone: 'Europe/Nowhere' }),
  memory: () => Array.from({ length: 10 }, () => new ArrayBuffer(20_000_000)),
};

export default class Runtime {
  static description = { name: 'runtime', version: '1.0.0', summary: 'Checks the runtime.' };

  wishes = { attributes: ['subject'] };
  ready = sleep(5, 'ready');

  async transform({ attributes: { subject } }) {
    await this.ready;
    if (subject === 'bytes') return [{ data: Buffer.from('x[1]x').subarray(1, 4) }];
    return [{ data: [await (LIKE_NODE[subject] ?? OF_SANDBOX[subject])()] }];
  }
}
