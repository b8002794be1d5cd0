import logic from 'json-logic-js';

export default () => logic.apply({ '+': [{ var: 'a' }, 2] }, { a: 1 });
