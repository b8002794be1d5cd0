import jsonata from 'jsonata';

export default () => jsonata('$sum(lines.(price * 2))').evaluate({ lines: [{ price: 1.5 }] });
