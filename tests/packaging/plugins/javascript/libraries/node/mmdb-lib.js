import { Reader } from 'mmdb-lib';
import database from '../countries.mmdb';

const reader = new Reader(Buffer.from(database));

export default () => ['192.0.2.1', '2001:db8::1', '203.0.113.1'].map((ip) => reader.get(ip));
