import Handlebars from 'handlebars';

export default () => Handlebars.compile('Hello, {{name}}')({ name: '<Ann>' });
