import Mustache from 'mustache';

export default () => Mustache.render('{{#a}}{{.}},{{/a}}', { a: [1, 2] });
