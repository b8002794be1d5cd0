//! [`Document`]: JSON text with the places of its numbers.

use std::ops::Range;

use paths::unescape;

use crate::tokens::{Token, Tokens};

/// A double keeps every decimal number with this many significant digits.
const EXACT_DIGITS_MAX: usize = 15;

/// A double keeps every integer up to this one.
const SAFE_INTEGER_MAX: &[u8] = b"9007199254740991";

/// Every integer with this many digits fits into a `u64`.
const U64_DIGITS_MAX: usize = 19;

/// The index of the container that stands for the whole text.
const ROOT: usize = 0;

/// Stands for the name of a number that is a whole JSON text, such as a value of the state.
pub(crate) const NO_NAME: u64 = u64::MAX;

pub(crate) struct Document {
    pub(crate) json: Vec<u8>,
    pub(crate) numbers: Vec<Number>,
    containers: Vec<Container>,
}

pub(crate) struct Number {
    pub(crate) span: Range<usize>,
    /// The nearest member name: the number's own, or that of its array.
    name: Range<usize>,
    pub(crate) container: usize,
}

/// An object or an array.
struct Container {
    span: Range<usize>,
    name: Range<usize>,
    parent: usize,
}

impl Document {
    pub(crate) fn new(json: Vec<u8>) -> Self {
        let mut numbers = Vec::with_capacity(32);
        let mut containers = Vec::with_capacity(32);
        containers.push(Container {
            span: 0..json.len(),
            name: 0..0,
            parent: ROOT,
        });

        let mut container = ROOT;
        let mut name = 0..0;
        for token in (Tokens {
            json: &json,
            position: 0,
        }) {
            match token {
                Token::Name(span) => name = span,
                Token::Text(_) => {}
                Token::Number(span) => numbers.push(Number {
                    span,
                    name: name.clone(),
                    container,
                }),
                Token::Open(start) => {
                    let span = start..json.len();
                    containers.push(Container {
                        span,
                        name: name.clone(),
                        parent: container,
                    });
                    container = containers.len() - 1;
                }
                Token::Close(end) => {
                    let closed = &mut containers[container];
                    closed.span.end = end;
                    name = closed.name.clone();
                    container = closed.parent;
                }
            }
        }

        Self {
            json,
            numbers,
            containers,
        }
    }

    pub(crate) fn digits(&self, number: &Number) -> &[u8] {
        &self.json[number.span.clone()]
    }

    pub(crate) fn name_hash(&self, number: &Number) -> u64 {
        if number.container == ROOT {
            return NO_NAME;
        }
        text_hash(&self.json[number.name.clone()])
    }

    /// Hashes the names of a container and its ancestors, without positions in arrays.
    pub(crate) fn path_hash(&self, container: usize) -> u64 {
        let names = self
            .ancestors(container)
            .map(|ancestor| &self.json[ancestor.name.clone()]);
        names.map(text_hash).fold(0, mix)
    }

    /// Hashes each name and value around a container: those of its highest ancestor that lies
    /// within `bounds`, at most `height_max` levels up. Also returns the levels that were used.
    pub(crate) fn clues(
        &self,
        container: usize,
        bounds: Range<usize>,
        height_max: usize,
    ) -> (Vec<u64>, usize) {
        let surroundings = self
            .ancestors(container)
            .take(height_max)
            .take_while(|ancestor| {
                bounds.start <= ancestor.span.start && ancestor.span.end <= bounds.end
            });
        let Some((level, highest)) = surroundings.enumerate().last() else {
            return (Vec::new(), 0);
        };

        let json = &self.json[..highest.span.end];
        let mut clues = Vec::new();
        let mut name = 0;
        for token in (Tokens {
            json,
            position: highest.span.start,
        }) {
            match token {
                Token::Name(span) => name = text_hash(&json[span]),
                Token::Text(span) => clues.push(mix(name, text_hash(&json[span]))),
                Token::Number(span) => clues.push(mix(name, value_bits(&json[span]))),
                Token::Open(_) | Token::Close(_) => {}
            }
        }
        (clues, level + 1)
    }

    /// The container itself, and then those around it.
    fn ancestors(&self, mut container: usize) -> impl Iterator<Item = &Container> {
        std::iter::from_fn(move || {
            if container == ROOT {
                return None;
            }
            let ancestor = &self.containers[container];
            container = ancestor.parent;
            Some(ancestor)
        })
    }
}

/// Whether JavaScript may write this number with other digits.
pub(crate) fn may_change(digits: &[u8]) -> bool {
    let unsigned = digits.strip_prefix(b"-").unwrap_or(digits);
    if unsigned.iter().all(u8::is_ascii_digit) {
        let is_unsafe = (unsigned.len(), unsigned) > (SAFE_INTEGER_MAX.len(), SAFE_INTEGER_MAX);
        return is_unsafe || digits == b"-0";
    }

    unsigned.len() > EXACT_DIGITS_MAX + ".".len()
        || unsigned.ends_with(b"0")
        // JavaScript writes numbers below a millionth with an exponent.
        || unsigned.starts_with(b"0.000000")
        || unsigned.iter().any(u8::is_ascii_alphabetic)
}

/// Whether a number that JavaScript wrote is too long to equal another by chance.
pub(crate) fn is_distinctive(digits: &[u8]) -> bool {
    digits.len() > EXACT_DIGITS_MAX || digits.contains(&b'+')
}

/// The bits of a number's double. They are the same for both zeros, as JavaScript writes them.
pub(crate) fn value_bits(digits: &[u8]) -> u64 {
    let parse = || str::from_utf8(digits).ok()?.parse().ok();
    let value = plain_value(digits).or_else(parse).unwrap_or(f64::NAN);
    (value + 0.0).to_bits()
}

/// Reads ids, counts and prices, for which the general parser would cost much more fuel.
fn plain_value(digits: &[u8]) -> Option<f64> {
    if digits.len() > U64_DIGITS_MAX {
        return None;
    }

    let mut integer = 0;
    let mut rest = digits;
    while let [digit @ b'0'..=b'9', tail @ ..] = rest {
        integer = integer * 10 + u64::from(digit - b'0');
        rest = tail;
    }
    if rest.is_empty() {
        return Some(integer as f64);
    }

    // Both operands of the division are exact, so it rounds as the parser would.
    let decimals = rest.strip_prefix(b".")?;
    if digits.len() > EXACT_DIGITS_MAX {
        return None;
    }
    let mut divisor = 1.0;
    for &digit in decimals {
        integer = integer * 10 + u64::from(char::from(digit).to_digit(10)?);
        divisor *= 10.0;
    }
    Some(integer as f64 / divisor)
}

/// Hashes a string's content, whichever way it is escaped.
fn text_hash(text: &[u8]) -> u64 {
    let add_plain = |hash, &byte: &u8| {
        let is_plain = byte.is_ascii() && byte != b'\\';
        is_plain.then(|| mix(hash, byte.into()))
    };
    if let Some(hash) = text.iter().try_fold(0, add_plain) {
        return hash;
    }

    let text = String::from_utf8_lossy(text);
    let mut units = text.encode_utf16().map(u32::from);
    let mut hash = 0;
    while let Some(unit) = units.next() {
        let is_escape = unit == u32::from(b'\\');
        let unit = if is_escape {
            unescape(&mut units).unwrap_or(0)
        } else {
            unit
        };
        hash = mix(hash, unit.into());
    }
    hash
}

/// A collision can only exchange the digits of equal doubles, so a cheap hash is enough.
fn mix(hash: u64, value: u64) -> u64 {
    (hash.rotate_left(23) ^ value).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}
