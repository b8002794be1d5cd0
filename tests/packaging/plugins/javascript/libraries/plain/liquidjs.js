import { Liquid } from 'liquidjs';

export default () => new Liquid().parseAndRenderSync('{{ name | upcase }}', { name: 'ann' });
