import iconv from 'iconv-lite';

export default () => iconv.decode(iconv.encode('привет', 'win1251'), 'koi8-r');
