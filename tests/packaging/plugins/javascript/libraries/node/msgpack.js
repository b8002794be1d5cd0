import { decode, encode } from '@msgpack/msgpack';

export default () => decode(encode({ a: [1, 'é'] }));
