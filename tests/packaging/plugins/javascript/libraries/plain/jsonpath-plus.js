import { JSONPath } from 'jsonpath-plus';

export default () => JSONPath({ path: '$.a[?(@.n > 1)].n', json: { a: [{ n: 1 }, { n: 2 }] } });
