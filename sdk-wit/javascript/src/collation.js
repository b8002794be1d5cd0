// Compares text in Unicode's default order: by letters, then by accents, then by case.
// Punctuation and Latin letters have their exact places. Other letters follow by code point.
import { choice } from './options.js';

/** @import { Options } from './options.js' */

/**
 * @typedef {object} Weights The three levels of a text's sort key.
 * @property {number[]} letters
 * @property {number[]} accents
 * @property {number[]} cases
 */

const PUNCTUATION = '\t\n\v\f\r _-‐–—,;:!¡?¿.·\'‘’‚‹›"“”„«»()[]{}§¶@*/\\&#%•′';
const SYMBOLS = '`^°©®+±÷×<=>¬|¦~';
const CURRENCIES_DIGITS_LETTERS = '¤¢$£¥€0123456789abcdefghiıjklmnŋopqĸrstŧuvwxyzþ';

/** The distance between groups of characters, which leaves room for every code point. */
const GROUP = 0x110000;

/** @type {Map<string, number>} */
const RANKS = new Map();
[...PUNCTUATION, ...SYMBOLS].forEach((character, index) => RANKS.set(character, index + 1));
[...CURRENCIES_DIGITS_LETTERS].forEach((character, index) => {
  RANKS.set(character, 2 * GROUP + index);
});

const ASCII_RANKS = Array.from({ length: 128 }, (_, code) =>
  RANKS.get(String.fromCharCode(code).toLowerCase()),
);

/** The common accents in their order. The others follow by code point. */
const ACCENTS =
  '\u0301\u0300\u0306\u0302\u030c\u030a\u0308\u030b\u0303\u0307\u0338\u0327\u0328\u0304\u0335';

/**
 * Letters that Unicode does not decompose, but sorts as other letters with an accent.
 * @type {Record<string, string | undefined>}
 */
const EXPANSIONS = {
  ß: 's\u036fs',
  æ: 'a\u036fe',
  œ: 'o\u036fe',
  ø: 'o\u0338',
  đ: 'd\u0335',
  ð: 'd\u036f',
  ħ: 'h\u0335',
  ł: 'l\u0335',
};

/**
 * The levels that each `sensitivity` compares.
 * @type {Record<string, (keyof Weights)[]>}
 */
const LEVELS = {
  base: ['letters'],
  accent: ['letters', 'accents'],
  case: ['letters', 'cases'],
  variant: ['letters', 'accents', 'cases'],
};

/**
 * Returns -1, 0 or 1.
 * @param {string} left
 * @param {string} right
 * @param {Options} [options]
 */
export function compare(left, right, options) {
  if (options === undefined) {
    const order = left === right ? 0 : compareAscii(left, right);
    if (order !== undefined) return order;
  }

  const given = options ?? {};
  choice(given, 'collation', ['default']);
  const levels = LEVELS[choice(given, 'sensitivity', Object.keys(LEVELS)) ?? 'variant'];
  const isUpperFirst = choice(given, 'caseFirst', ['upper', 'lower', 'false']) === 'upper';

  const leftWeights = weigh(left, given, isUpperFirst);
  const rightWeights = weigh(right, given, isUpperFirst);
  for (const level of levels) {
    const order = compareLists(leftWeights[level], rightWeights[level]);
    if (order !== 0) return order;
  }
  return 0;
}

/**
 * Decides the common case without sort keys: by the first ASCII letters that differ.
 * @param {string} left
 * @param {string} right
 */
function compareAscii(left, right) {
  for (let at = 0; ; at++) {
    const leftRank = ASCII_RANKS[left.charCodeAt(at)];
    const rightRank = ASCII_RANKS[right.charCodeAt(at)];
    if (leftRank === undefined || rightRank === undefined) return undefined;
    if (leftRank !== rightRank) return leftRank < rightRank ? -1 : 1;
  }
}

/**
 * @param {number[]} left
 * @param {number[]} right
 */
function compareLists(left, right) {
  const at = left.findIndex((weight, index) => weight !== right[index]);
  if (at < 0 || at >= right.length) return Math.sign(left.length - right.length);
  return Math.sign(left[at] - right[at]);
}

/**
 * @param {string} text
 * @param {Options} options
 * @param {boolean} isUpperFirst
 */
function weigh(text, { numeric, ignorePunctuation }, isUpperFirst) {
  /** @type {Weights} */
  const weights = { letters: [], accents: [], cases: [] };

  /** @type {(letter: number, letterCase: number) => void} */
  const addLetter = (letter, letterCase) => {
    weights.letters.push(letter);
    weights.accents.push(0);
    weights.cases.push(letterCase);
  };

  for (const unit of text.normalize('NFC').match(numeric ? /[0-9]+|./gsu : /./gsu) ?? []) {
    if (numeric && unit[0] >= '0' && unit[0] <= '9') {
      // A longer number is greater, and numbers of one length compare by their digits.
      const digits = unit.replace(/^0+/, '');
      addLetter(rankOf('0'), 0);
      weights.letters.push(digits.length, ...Array.from(digits, Number));
      continue;
    }

    const lower = unit.toLowerCase();
    const caseWeight = (lower === unit) === isUpperFirst ? 2 : 0;
    // Variants such as ligatures and the no-break space come just after their plain form.
    const plain = lower < '\x80' ? lower : decompose(lower);
    const isVariant = plain !== lower && plain !== lower.normalize('NFD');

    for (const character of plain) {
      if (character >= '\u0300' && character <= '\u036f') {
        weights.accents.push(ACCENTS.indexOf(character) + 1 || character.charCodeAt(0));
        continue;
      }
      const rank = rankOf(character);
      const isIgnored = rank === 0 || (ignorePunctuation && rank <= PUNCTUATION.length);
      if (!isIgnored) addLetter(rank, caseWeight + (isVariant && !EXPANSIONS[lower] ? 1 : 0));
    }
  }
  return weights;
}

/** @param {string} letter A lowercase character. */
function decompose(letter) {
  // The Cyrillic short i is a letter of its own, and not an i with an accent.
  if (letter === 'й') return letter;
  return EXPANSIONS[letter] ?? letter.normalize('NFKD').toLowerCase().replace('ς', 'σ');
}

/**
 * Returns a character's weight at the first level, or 0 if it has none.
 * @param {string} character
 */
function rankOf(character) {
  const rank = RANKS.get(character);
  if (rank !== undefined) return rank;
  if (/[\p{Cc}\p{Cf}\p{Variation_Selector}]/u.test(character)) return 0;

  const group = /[\p{L}\p{M}\p{N}]/u.test(character) ? 3 : 1;
  return group * GROUP + Number(character.codePointAt(0));
}
