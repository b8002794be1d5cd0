import CryptoJS from 'crypto-js';

export default () => CryptoJS.HmacSHA256('text', 'dummy').toString();
