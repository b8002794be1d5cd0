import xml2js from 'xml2js';

export default async () => {
  const order = await xml2js.parseStringPromise('<order id="1"><sku>é</sku></order>');
  return [order, new xml2js.Builder().buildObject(order)];
};
