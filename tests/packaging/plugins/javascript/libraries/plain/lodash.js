import _ from 'lodash';

export default () => _.groupBy(_.cloneDeep([1.5, 2.5, 1.2]), Math.floor);
