import i18next from 'i18next';
import 'millrace-plugin/intl';

const forms = ['one', 'few', 'many', 'other'].map((form) => [`file_${form}`, `{{count}} ${form}`]);
const language = { translation: Object.fromEntries(forms) };
i18next.init({ initAsync: false, resources: { en: language, fr: language, pl: language } });

export default (lng) => [0, 1, 2, 5, 1.5].map((count) => i18next.t('file', { count, lng }));

export const inputs = ['en', 'fr', 'pl'];
