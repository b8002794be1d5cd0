// The transform of `plugin new`, with checks of the runtime that the event's type selects.
import type { Event, Output } from 'millrace-plugin';
import answer from './answer.cjs';
import Template from './index.js';

console.log('A module may log while it loads.');

function clone(): Output {
  const original = new Map([[1, new Date(0)]]);
  const copy = structuredClone(original);
  return { data: [copy instanceof Map && copy.get(1) instanceof Date, copy === original] };
}

function url(): Output {
  const link = new URL('../b', 'https://shop.invalid/a/');
  link.searchParams.set('x', '1 2');
  return { data: [link.href, new URLSearchParams(link.search).get('x')] };
}

function random(): Output {
  const [word] = crypto.getRandomValues(new Uint16Array(1));
  return { data: [Math.random(), word, crypto.randomUUID()].join(' ') };
}

const CHECKS: Record<string, () => Output> = {
  commonjs: () => ({ data: answer }),
  clone,
  url,
  random,
  attributes: () => ({ attributes: { n: 5, yes: true, text: '\ud800' } }),
  text: () => ({ data: 'é,b' }),
  'negative delay': () => ({ delayMs: -1 }),
  'one destination': () => ({ to: 'eu' as never }),
};

export default class Runtime extends Template {
  wishes = { attributes: ['type'], body: true };

  transform(event: Event): Output[] {
    const check = CHECKS[event.attributes.type ?? ''];
    return check ? [check()] : super.transform(event);
  }
}
