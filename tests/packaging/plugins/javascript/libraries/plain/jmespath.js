import jmespath from 'jmespath';

export default () => jmespath.search({ a: [1, 2] }, 'a[1]');
