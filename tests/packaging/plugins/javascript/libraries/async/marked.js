import { marked } from 'marked';

export default () => marked.parse('# A *title*', { async: true });
