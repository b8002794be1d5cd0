//! Validates JSON and finds the ends of its values, without building them.
//!
//! Each function takes the offset at which a token begins, and returns the offset after it, or
//! `None` if the text is invalid. Most are inlined, because the host meters every call.

/// Deepest nesting that the broker accepts in an event's data.
pub(crate) const LEVELS_MAX: usize = 120;

/// Skips whitespace, and returns the byte after it with its offset.
#[inline(always)]
fn token(json: &[u8], at: usize) -> Option<(u8, usize)> {
    match *json.get(at)? {
        ..=b' ' => {
            let at = space(json, at);
            Some((*json.get(at)?, at))
        }
        byte => Some((byte, at)),
    }
}

/// Skips whitespace.
#[inline(always)]
pub(super) fn space(json: &[u8], mut at: usize) -> usize {
    while matches!(json.get(at), Some(b' ' | b'\t' | b'\n' | b'\r')) {
        at += 1;
    }
    at
}

/// Finds the next quote, backslash or control character, eight bytes at a time.
#[inline(always)]
pub(super) fn special(json: &[u8], mut at: usize) -> Option<usize> {
    const ONES: u64 = u64::MAX / 0xff;
    while let Some(chunk) = json.get(at..)?.first_chunk() {
        let word = u64::from_le_bytes(*chunk);
        // Flipping bit 1 turns a quote into 0x20, and keeps control characters below that. A
        // subtraction then borrows from the high bit of each byte that matches.
        let quotes = (word ^ (ONES * 0x02)).wrapping_sub(ONES * 0x21);
        let backslashes = (word ^ (ONES * u64::from(b'\\'))).wrapping_sub(ONES);
        let found = (quotes | backslashes) & !word & (ONES * 0x80);
        if found != 0 {
            return Some(at + found.trailing_zeros() as usize / 8);
        }
        at += 8;
    }
    special_near_end(json, at)
}

#[inline(never)]
fn special_near_end(json: &[u8], at: usize) -> Option<usize> {
    let is_special = |byte: &u8| matches!(byte, b'"' | b'\\' | ..b' ');
    Some(at + json.get(at..)?.iter().position(is_special)?)
}

/// Skips a string, and also returns whether it has escapes.
#[inline(always)]
pub(super) fn string(json: &[u8], at: usize) -> Option<(usize, bool)> {
    let at = special(json, at + 1)?;
    match json.get(at)? {
        b'"' => Some((at + 1, false)),
        _ => Some((escaped_string(json, at)?, true)),
    }
}

#[inline(never)]
fn escaped_string(json: &[u8], mut at: usize) -> Option<usize> {
    loop {
        at += match json.get(at..)? {
            [b'"', ..] => return Some(at + 1),
            [b'\\', b'u', rest @ ..] if rest.get(..4)?.iter().all(u8::is_ascii_hexdigit) => 6,
            [b'\\', letter, ..] if b"\"\\/bfnrt".contains(letter) => 2,
            _ => return None,
        };
        at = special(json, at)?;
    }
}

/// Decodes the contents of a valid string. A lone surrogate becomes U+FFFD.
pub(crate) fn unescape(mut rest: &str) -> String {
    let unit = |text: &str| u16::from_str_radix(text.strip_prefix("\\u")?.get(..4)?, 16).ok();
    let mut decoded = String::with_capacity(rest.len());
    while let Some(at) = rest.find('\\') {
        decoded.push_str(&rest[..at]);
        rest = &rest[at..];
        let (character, length) = match rest.as_bytes()[1] {
            b'u' => {
                let units = [unit(rest), unit(&rest[6..])].into_iter().flatten();
                let character = char::decode_utf16(units).next().and_then(Result::ok);
                let character = character.unwrap_or(char::REPLACEMENT_CHARACTER);
                (character, 6 * character.len_utf16())
            }
            b'b' => ('\u{8}', 2),
            b'f' => ('\u{c}', 2),
            b'n' => ('\n', 2),
            b'r' => ('\r', 2),
            b't' => ('\t', 2),
            other => (char::from(other), 2),
        };
        decoded.push(character);
        rest = &rest[length..];
    }
    decoded + rest
}

/// Skips the colon after a key, with the whitespace around it.
#[inline(always)]
pub(super) fn colon(json: &[u8], at: usize) -> Option<usize> {
    match token(json, at)? {
        (b':', at) => Some(token(json, at + 1)?.1),
        _ => None,
    }
}

#[inline(always)]
fn digits(json: &[u8], start: usize) -> Option<usize> {
    let mut at = start;
    while json.get(at).is_some_and(u8::is_ascii_digit) {
        at += 1;
    }
    (at > start).then_some(at)
}

/// Skips a number.
#[inline(always)]
pub(super) fn number(json: &[u8], mut at: usize) -> Option<usize> {
    at += usize::from(json.get(at) == Some(&b'-'));
    at = match json.get(at)? {
        b'0' => at + 1,
        _ => digits(json, at)?,
    };
    if json.get(at) == Some(&b'.') {
        at = digits(json, at + 1)?;
    }
    if matches!(json.get(at), Some(b'e' | b'E')) {
        let sign = usize::from(matches!(json.get(at + 1), Some(b'+' | b'-')));
        at = digits(json, at + 1 + sign)?;
    }
    Some(at)
}

/// Skips a number, `true`, `false` or `null`.
#[inline(always)]
pub(super) fn scalar(json: &[u8], at: usize) -> Option<usize> {
    match json.get(at..)? {
        [b'n', b'u', b'l', b'l', ..] | [b't', b'r', b'u', b'e', ..] => Some(at + 4),
        [b'f', b'a', b'l', b's', b'e', ..] => Some(at + 5),
        _ => number(json, at),
    }
}

/// Skips any value.
#[inline(always)]
pub(super) fn value(json: &[u8], at: usize) -> Option<usize> {
    match json.get(at)? {
        b'"' => Some(string(json, at)?.0),
        b'[' | b'{' => container(json, at),
        _ => scalar(json, at),
    }
}

/// Skips an array or an object.
pub(super) fn container(json: &[u8], mut at: usize) -> Option<usize> {
    // The closing bracket of each open container, and that of the innermost.
    let mut outer = [0; LEVELS_MAX];
    let (mut depth, mut close) = (0, 0);
    loop {
        let mut byte;
        (byte, at) = token(json, at)?;
        if close == b'}' {
            let after_key = string(json, (byte == b'"').then_some(at)?)?.0;
            (byte, at) = token(json, after_key)?;
            (byte, at) = token(json, (byte == b':').then_some(at + 1)?)?;
        }
        if byte == b'"' {
            at = string(json, at)?.0;
        } else if byte == b'{' || byte == b'[' {
            *outer.get_mut(depth)? = close;
            // In ASCII, a closing bracket is two after its opening one.
            (depth, close) = (depth + 1, byte + 2);
            (byte, at) = token(json, at + 1)?;
            if byte != close {
                continue;
            }
        } else {
            at = scalar(json, at)?;
        }
        (byte, at) = token(json, at)?;
        while byte != b',' {
            if byte != close {
                return None;
            }
            depth -= 1;
            if depth == 0 {
                return Some(at + 1);
            }
            close = outer[depth];
            (byte, at) = token(json, at + 1)?;
        }
        at += 1;
    }
}

/// Calls `item` at each element of an array or member of an object, which it must skip.
#[inline(always)]
pub(super) fn items(
    json: &[u8],
    close: u8,
    mut item: impl FnMut(usize) -> Option<usize>,
) -> Option<usize> {
    let (first, mut at) = token(json, 1)?;
    if first == close {
        return Some(at + 1);
    }
    loop {
        match token(json, item(at)?)? {
            (b',', comma) => at = token(json, comma + 1)?.1,
            (other, at) => return (other == close).then_some(at + 1),
        }
    }
}
