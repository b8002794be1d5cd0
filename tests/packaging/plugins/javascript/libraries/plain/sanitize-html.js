import sanitize from 'sanitize-html';

export default () => sanitize('<b onclick="x()">a</b><script>y()</script>');
