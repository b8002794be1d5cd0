// Adds a customer and a tier from tables to each order, and pseudonymizes its address.
import { lookups } from '../../../../sdk-wit/javascript/src/index.js';

export default class Enrich {
  static description = { name: 'enrich', version: '1.0.0', summary: 'Enriches orders.' };
  static lookups = true;

  wishes = { body: true };
  guest = lookups.get('customers', 'guest');

  /** @param {import('../../../../sdk-wit/javascript/src/index.js').Event} event */
  transform(event) {
    const order = event.object();
    order.customer = lookups.get(order.table ?? 'customers', order.id) ?? this.guest;
    order.tier = lookups.floor('tiers', order.total) ?? null;

    if ('email' in order) order.email = lookups.hmac('keys', 'email', order.email, 'hex');
    return [{ data: order }];
  }
}
