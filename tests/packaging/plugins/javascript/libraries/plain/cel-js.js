import { evaluate } from '@marcbachmann/cel-js';

export default () => evaluate('order.total > 5.0', { order: { total: 7.5 } });
