import avro from 'avsc';

const fields = [
  { name: 'id', type: 'long' },
  { name: 'note', type: ['null', 'string'] },
];
const type = avro.Type.forSchema({ type: 'record', name: 'Order', fields });

export default () => [type.fromBuffer(type.toBuffer({ id: 7, note: 'é' })), type.fingerprint()];
