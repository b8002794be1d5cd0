import Joi from 'joi';

const order = Joi.object({ id: Joi.number().min(2) });

export default () => order.validate({ id: 1 }).error.message;
