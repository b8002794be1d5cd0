// `millrace-plugin/intl` makes `Intl` an ordinary global, and adds plural rules. The build does
// not do so unasked, since packages with a fallback would change their results.
import { SUPPORTED_PARTS } from './intl.js';
import { PluralRules } from './plurals.js';

// The other parts stay undefined, so that a package's tests for them are answered truly.
/** @type {any} */ (globalThis).Intl ??= { ...SUPPORTED_PARTS, PluralRules };
