import Ajv from 'ajv';

const validate = new Ajv().compile({ type: 'object', required: ['id'] });

export default () => [validate({ id: 1 }), validate({}), validate.errors];
