import { v4, v5, version } from 'uuid';

export default () => [version(v4()), v5('shop.invalid', v5.DNS)];
