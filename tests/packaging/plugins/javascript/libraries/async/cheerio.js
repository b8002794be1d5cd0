import { load } from 'cheerio';

export default () => load('<p class="a">one<p>two')('p.a').text();
