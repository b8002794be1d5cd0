import { number, object } from 'yup';

export default () => object({ id: number().required() }).validateSync({ id: '1' });
