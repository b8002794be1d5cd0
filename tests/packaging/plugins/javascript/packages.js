// Uses popular packages, most of which are CommonJS.
import { getDaysInMonth } from 'date-fns';
import jmespath from 'jmespath';
import _ from 'lodash';
import Papa from 'papaparse';
import protobuf from 'protobufjs';
import * as uuid from 'uuid';
import { z } from 'zod';

const { root } = protobuf.parse('syntax = "proto3"; message Order { int32 id = 1; }');
const Order = root.lookupType('Order');

export default class Packages {
  static description = { name: 'packages', version: '1.0.0', summary: 'Uses packages of npm.' };

  transform() {
    const data = {
      lodash: _.chunk([1, 2, 3], 2),
      papaparse: Papa.parse('a,b\n1,"x,y"', { header: true }).data,
      jmespath: jmespath.search({ a: [1, 2] }, 'a[1]'),
      protobufjs: [...Order.encode({ id: 150 }).finish()],
      uuid: uuid.version(uuid.v4()),
      zod: z.object({ id: z.number() }).safeParse({ id: '1' }).success,
      dateFns: getDaysInMonth(new Date(2026, 0)),
    };
    return [{ data }];
  }
}
