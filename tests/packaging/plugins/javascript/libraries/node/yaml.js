import { parse } from 'yaml';

export default () => parse('a: [1, {b: é}]');
