import validator from 'validator';

export default () => [validator.isEmail('ann@shop.invalid'), validator.isIBAN('DE00')];
