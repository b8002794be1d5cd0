// Formats numbers for the locale en-US. Rounding works on a number's shortest decimal form, as in
// Node.js, so 1.005 becomes 1.01.
import { choice, integer } from './options.js';

/** @import { Options } from './options.js' */

/**
 * @typedef {object} Decimal A number without its sign: 0.DIGITS times 10 to the power of `point`.
 * @property {string} digits Without zeros at either end, so empty for 0.
 * @property {number} point
 */

/**
 * @typedef {object} Precision
 * @property {boolean} isSignificant Whether the limits count significant digits or decimals.
 * @property {number} min
 * @property {number} max
 */

/** @type {Record<string, string | undefined>} */
const CURRENCY_SYMBOLS = {
  ...{ AUD: 'A$', BRL: 'R$', CAD: 'CA$', CNY: 'CN¥', EUR: '€', GBP: '£', HKD: 'HK$', ILS: '₪' },
  ...{ INR: '₹', JPY: '¥', KRW: '₩', MXN: 'MX$', NZD: 'NZ$', PHP: '₱', TWD: 'NT$', USD: '$' },
  ...{ VND: '₫', XAF: 'FCFA', XCD: 'EC$', XCG: 'Cg.', XOF: 'F\u202fCFA', XPF: 'CFPF' },
};

const CURRENCIES_WITHOUT_DECIMALS =
  'AFN ALL BIF CLP COP DJF GNF HUF IDR IQD IRR ISK JPY KMF KPW KRW LAK LBP MGA MMK PKR PYG RWF ' +
  'SLL SOS SYP UGX VND VUV XAF XOF XPF YER';
const CURRENCIES_WITH_THREE_DECIMALS = 'BHD JOD KWD LYD OMR TND';

/** @type {Record<string, string[]>} */
const COMPACT_SUFFIXES = {
  short: ['', 'K', 'M', 'B', 'T'],
  long: ['', ' thousand', ' million', ' billion', ' trillion'],
};

const NOTATIONS = ['standard', 'compact', 'scientific', 'engineering'];
const SIGN_DISPLAYS = ['auto', 'always', 'exceptZero', 'negative', 'never'];
const ROUNDING_MODES = [
  ...['ceil', 'floor', 'expand', 'trunc'],
  ...['halfCeil', 'halfFloor', 'halfExpand', 'halfTrunc', 'halfEven'],
];

/**
 * @param {number | bigint} value
 * @param {Options} options
 */
export function formatNumber(value, options) {
  choice(options, 'numberingSystem', ['latn']);
  choice(options, 'roundingIncrement', ['1']);
  choice(options, 'roundingPriority', ['auto']);
  const style = choice(options, 'style', ['decimal', 'percent', 'currency']);
  const currency = style === 'currency' ? currencyCode(options) : undefined;

  const isNegative = value < 0 || Object.is(value, -0);
  const isFinite = typeof value === 'bigint' || Number.isFinite(value);
  const exact = toDecimal(isFinite ? value : 0, style === 'percent' ? 2 : 0);
  const magnitude = magnitudeText(exact, isNegative, options, currency);
  const { text, isZero } = isFinite
    ? magnitude
    : { text: Number.isNaN(value) ? 'NaN' : '∞', isZero: Number.isNaN(value) };

  const sign = signOf(isNegative, isZero, choice(options, 'signDisplay', SIGN_DISPLAYS));
  if (!currency) return sign + text + (style === 'percent' ? '%' : '');

  const showsCode = choice(options, 'currencyDisplay', ['symbol', 'code']) === 'code';
  const symbol = showsCode ? currency : (CURRENCY_SYMBOLS[currency] ?? currency);
  const amount = symbol + (isFinite && /[A-Z.]$/.test(symbol) ? '\u00a0' : '') + text;
  const isAccounting = choice(options, 'currencySign', ['standard', 'accounting']) === 'accounting';
  return isAccounting && sign === '-' ? `(${amount})` : sign + amount;
}

/** @param {Options} options */
function currencyCode({ currency }) {
  if (currency === undefined) throw new TypeError("the style 'currency' needs a currency");
  if (/^[a-z]{3}$/i.test(currency)) return String(currency).toUpperCase();
  throw new RangeError(`a currency has three letters, unlike '${currency}'`);
}

/**
 * @param {boolean} isNegative
 * @param {boolean} isZero
 */
function signOf(isNegative, isZero, display = 'auto') {
  if (display === 'never') return '';
  if (isZero && (display === 'exceptZero' || display === 'negative')) return '';
  if (isNegative) return '-';
  return display === 'always' || display === 'exceptZero' ? '+' : '';
}

/**
 * @param {number | bigint} value
 * @param {number} shift The power of 10 by which to multiply.
 * @returns {Decimal}
 */
function toDecimal(value, shift) {
  const [mantissa, exponent = 0] = String(value < 0 ? -value : value).split('e');
  const [whole, fraction = ''] = mantissa.split('.');

  const significant = (whole + fraction).replace(/^0+/, '');
  if (significant === '') return { digits: '', point: 1 };
  const point = significant.length - fraction.length + Number(exponent) + shift;
  return { digits: significant.replace(/0+$/, ''), point };
}

/**
 * Rounds a number and writes it in its notation, without sign and unit.
 * @param {Decimal} exact
 * @param {boolean} isNegative
 * @param {Options} options
 * @param {string | undefined} currency
 */
function magnitudeText(exact, isNegative, options, currency) {
  const notation = choice(options, 'notation', NOTATIONS) ?? 'standard';
  const mode = choice(options, 'roundingMode', ROUNDING_MODES) ?? 'halfExpand';

  /** @param {number} exponent */
  const roundAt = (exponent) => {
    const point = exact.point - exponent;
    const precision = precisionOf(options, currency, point);
    const kept = precision.isSignificant ? precision.max : point + precision.max;
    const rounded = round({ digits: exact.digits, point }, kept, mode, isNegative);
    return { exponent, precision, rounded };
  };

  // Rounding can carry into the next power, as from 999.9K to 1M.
  const first = roundAt(exponentOf(exact.point, notation));
  const { exponent, precision, rounded } =
    notation === 'standard' || first.rounded.digits === ''
      ? first
      : roundAt(exponentOf(first.rounded.point + first.exponent, notation));

  let text = digitsText(rounded, precision, options);
  if (notation === 'compact') {
    const display = choice(options, 'compactDisplay', ['short', 'long']) ?? 'short';
    text += COMPACT_SUFFIXES[currency ? 'short' : display][exponent / 3];
  } else if (notation !== 'standard') {
    text += `E${exponent}`;
  }
  return { text, isZero: rounded.digits === '' };
}

/**
 * @param {number} point
 * @param {string} notation
 */
function exponentOf(point, notation) {
  if (notation === 'standard') return 0;
  if (notation === 'scientific') return point - 1;

  const thousands = Math.floor((point - 1) / 3) * 3;
  return notation === 'compact' ? Math.min(Math.max(thousands, 0), 12) : thousands;
}

/**
 * @param {Options} options
 * @param {string | undefined} currency
 * @param {number} point The number of digits before the decimal point.
 * @returns {Precision}
 */
function precisionOf(options, currency, point) {
  const minSignificant = integer(options, 'minimumSignificantDigits', 1, 21);
  const maxSignificant = integer(options, 'maximumSignificantDigits', minSignificant ?? 1, 21);
  if (minSignificant || maxSignificant) {
    return { isSignificant: true, min: minSignificant ?? 1, max: maxSignificant ?? 21 };
  }

  const min = integer(options, 'minimumFractionDigits', 0, 100);
  const max = integer(options, 'maximumFractionDigits', min ?? 0, 100);
  if (options.notation === 'compact' && min === undefined && max === undefined) {
    return { isSignificant: true, min: 1, max: Math.max(point, 2) };
  }

  const defaultMin = currency ? currencyDecimals(currency) : 0;
  const defaultMax = currency || options.style === 'percent' ? defaultMin : 3;
  return {
    isSignificant: false,
    min: min ?? Math.min(defaultMin, max ?? defaultMin),
    max: max ?? Math.max(defaultMax, min ?? 0),
  };
}

/** @param {string} currency */
function currencyDecimals(currency) {
  if (CURRENCIES_WITHOUT_DECIMALS.includes(currency)) return 0;
  return CURRENCIES_WITH_THREE_DECIMALS.includes(currency) ? 3 : 2;
}

/**
 * @param {Decimal} exact
 * @param {number} kept How many digits remain. It is negative for a number far below the last.
 * @param {string} mode
 * @param {boolean} isNegative
 * @returns {Decimal}
 */
function round({ digits, point }, kept, mode, isNegative) {
  if (digits === '' || kept >= digits.length) return { digits, point };

  const truncated = BigInt(digits.slice(0, Math.max(kept, 0)));
  const dropped = kept < 0 ? '0' : digits.slice(kept);

  /** @type {Record<string, boolean>} */
  const isAwayFromZero = {
    ceil: !isNegative,
    floor: isNegative,
    expand: true,
    trunc: false,
    even: truncated % 2n === 1n,
  };
  const direction = mode.replace('half', '').toLowerCase();
  const goesToNearest = mode.startsWith('half') && dropped !== '5';
  const goesUp = goesToNearest ? dropped > '5' : isAwayFromZero[direction];

  return toDecimal(goesUp ? truncated + 1n : truncated, point - kept);
}

/**
 * @param {Decimal} rounded
 * @param {Precision} precision
 * @param {Options} options
 */
function digitsText({ digits, point }, { isSignificant, min }, options) {
  const wholeLength = Math.max(point, 0);
  const whole = digits
    .slice(0, wholeLength)
    .padEnd(wholeLength, '0')
    .padStart(integer(options, 'minimumIntegerDigits', 1, 21) ?? 1, '0');

  let fraction = '0'.repeat(wholeLength - point) + digits.slice(wholeLength);
  const zeros = choice(options, 'trailingZeroDisplay', ['auto', 'stripIfInteger']);
  if (fraction !== '' || zeros !== 'stripIfInteger') {
    fraction = fraction.padEnd(isSignificant ? min - point : min, '0');
  }

  const { useGrouping = options.notation === 'compact' ? 'min2' : 'auto' } = options;
  const isGrouped = useGrouping && (useGrouping !== 'min2' || whole.length > 4);
  const grouped = isGrouped ? whole.replace(/\B(?=(\d{3})+$)/g, ',') : whole;
  return fraction ? `${grouped}.${fraction}` : grouped;
}
