import { parse } from 'csv-parse/sync';

export default () => parse('a,b\n1,"x,é"\n', { columns: true });
