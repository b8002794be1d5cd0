import Bowser from 'bowser';

export default () => Bowser.parse('Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Firefox/128.0');
