//! Validates JSON and finds the ends of its values, without building them.
//!
//! Each function takes the offset at which a token begins, and returns the offset after it, or
//! `None` if the text is invalid. Most are inlined, because the host meters every call.

use std::ops::Range;

use super::block::{self, Block};

/// Deepest nesting that the broker accepts in an event's data.
pub(crate) const LEVELS_MAX: usize = 120;

/// The bytes that a shortcut examines: a block, one byte before it, and a few after it.
pub(super) const WINDOW_BYTES: usize = block::BYTES + 4;

type Window = [u8; WINDOW_BYTES];

/// What the scan of a value has learned about its text.
#[derive(Clone, Copy, Default)]
pub(super) struct Layout {
    /// The levels of an array or object. Zero if they are unknown, or if it has whitespace between
    /// tokens.
    pub(super) compact_levels: u8,
    /// Whether it is a string with escapes.
    pub(super) has_escapes: bool,
}

/// Where a member of an object is.
pub(super) struct Member {
    /// The text between the quotes of its key.
    pub(super) name: Range<usize>,
    pub(super) name_has_escapes: bool,
    pub(super) value: Range<usize>,
    pub(super) layout: Layout,
}

#[inline(always)]
fn window(json: &[u8], at: usize) -> Option<&Window> {
    json.get(at..)?.first_chunk()
}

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

/// Finds the next quote, backslash or control character.
#[inline(always)]
pub(super) fn special(json: &[u8], at: usize) -> Option<usize> {
    if let Some(block) = json.get(at..)?.first_chunk() {
        let specials = block::specials(block);
        if specials != 0 {
            return Some(at + specials.trailing_zeros() as usize);
        }
    }
    distant_special(json, at)
}

#[inline(never)]
#[cfg_attr(target_arch = "wasm32", target_feature(enable = "simd128"))]
fn distant_special(json: &[u8], mut at: usize) -> Option<usize> {
    // The host meters each turn of a loop, so a long string is read two blocks at a time.
    while let Some(pair) = json.get(at..)?.first_chunk::<{ 2 * block::BYTES }>() {
        let (blocks, _) = pair.as_chunks();
        let specials = block::specials(&blocks[0]) | block::specials(&blocks[1]) << block::BYTES;
        if specials != 0 {
            return Some(at + specials.trailing_zeros() as usize);
        }
        at += 2 * block::BYTES;
    }
    if let Some(block) = json.get(at..)?.first_chunk() {
        let specials = block::specials(block);
        if specials != 0 {
            return Some(at + specials.trailing_zeros() as usize);
        }
        at += block::BYTES;
    }

    let rest = json.get(at..)?;
    let Some(last_block) = json.last_chunk() else {
        let is_special = |byte: &u8| matches!(byte, b'"' | b'\\' | ..b' ');
        return Some(at + rest.iter().position(is_special)?);
    };
    let specials = block::specials(last_block) >> (block::BYTES - rest.len());
    (specials != 0).then(|| at + specials.trailing_zeros() as usize)
}

/// The offset of the first special character after a window's first byte, or of the byte after the
/// block if that has none.
#[inline(always)]
fn first_special(window: &Window) -> usize {
    let block: &Block = window[1..].first_chunk().expect("a window holds a block");
    1 + (block::specials(block) | 1 << block::BYTES).trailing_zeros() as usize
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
#[cfg_attr(target_arch = "wasm32", target_feature(enable = "simd128"))]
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

/// The length of a short number without an exponent, in a window that begins with a digit. `None`
/// leaves all other text to [`number`].
#[inline(always)]
fn plain_number(window: &Window) -> Option<usize> {
    let block: &Block = window.first_chunk().expect("a window holds a block");
    let others = !block::digits(block);
    let mut length = others.trailing_zeros() as usize;
    if length > 1 && window[0] == b'0' {
        return None;
    }

    if window[length] == b'.' {
        let fraction = (others >> (length + 1)).trailing_zeros() as usize;
        if fraction == 0 {
            return None;
        }
        length += 1 + fraction;
    }
    (length < block::BYTES && !matches!(window[length], b'e' | b'E')).then_some(length)
}

/// Skips a number, `true`, `false` or `null`.
#[inline(always)]
fn scalar(json: &[u8], at: usize) -> Option<usize> {
    if json.get(at)?.is_ascii_digit()
        && let Some(window) = window(json, at)
        && let Some(length) = plain_number(window)
    {
        return Some(at + length);
    }

    match json.get(at..)? {
        [b'n', b'u', b'l', b'l', ..] | [b't', b'r', b'u', b'e', ..] => Some(at + 4),
        [b'f', b'a', b'l', b's', b'e', ..] => Some(at + 5),
        _ => number(json, at),
    }
}

/// Skips any value.
#[inline(always)]
pub(super) fn value(json: &[u8], at: usize) -> Option<(usize, Layout)> {
    let mut layout = Layout::default();
    let end;
    match json.get(at)? {
        b'"' => (end, layout.has_escapes) = string(json, at)?,
        b'[' | b'{' => (end, layout.compact_levels) = container(json, at)?,
        _ => end = scalar(json, at)?,
    }
    Some((end, layout))
}

/// Like [`token`], and notes any whitespace.
#[inline(always)]
fn noted_token(json: &[u8], at: usize, has_space: &mut bool) -> Option<(u8, usize)> {
    match *json.get(at)? {
        ..=b' ' => {
            *has_space = true;
            token(json, at)
        }
        byte => Some((byte, at)),
    }
}

/// Skips a key and its colon, and notes any whitespace before them.
#[inline(always)]
fn key(json: &[u8], at: usize, has_space: &mut bool) -> Option<usize> {
    if let Some(window @ [b'"', ..]) = window(json, at) {
        let quote = first_special(window);
        if window[quote..quote + 2] == *b"\":" {
            return Some(at + quote + 2);
        }
    }

    let (b'"', at) = noted_token(json, at, has_space)? else {
        return None;
    };
    let (byte, at) = noted_token(json, string(json, at)?.0, has_space)?;
    (byte == b':').then_some(at + 1)
}

/// Skips an array or an object, and also returns its [`Layout::compact_levels`].
#[inline(never)]
#[cfg_attr(target_arch = "wasm32", target_feature(enable = "simd128"))]
fn container(json: &[u8], mut at: usize) -> Option<(usize, u8)> {
    // The closing bracket of the innermost open container, and a bit for each of the others that
    // says whether it is an object.
    let mut close = 0;
    let mut outer_objects = 0_u128;
    let mut depth = 0;
    let mut levels = 0;
    let mut has_space = false;
    loop {
        if close == b'}' {
            at = key(json, at, &mut has_space)?;
        }

        let mut byte;
        (byte, at) = noted_token(json, at, &mut has_space)?;
        if byte == b'"' {
            at = string(json, at)?.0;
        } else if byte == b'{' || byte == b'[' {
            if depth == LEVELS_MAX as u8 {
                return None;
            }
            depth += 1;
            levels = levels.max(depth);
            outer_objects = outer_objects << 1 | u128::from(close == b'}');
            // In ASCII, a closing bracket is two after its opening one.
            close = byte + 2;
            (byte, at) = noted_token(json, at + 1, &mut has_space)?;
            if byte != close {
                continue;
            }
        } else {
            at = scalar(json, at)?;
        }

        // Close containers up to the next comma.
        while json.get(at) != Some(&b',') {
            (byte, at) = noted_token(json, at, &mut has_space)?;
            if byte == b',' {
                break;
            }
            if byte != close {
                return None;
            }
            at += 1;
            depth -= 1;
            if depth == 0 {
                return Some((at, if has_space { 0 } else { levels }));
            }
            close = if outer_objects & 1 == 1 { b'}' } else { b']' };
            outer_objects >>= 1;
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

/// Skips the object with which `json` begins, and calls `visit` for each member.
#[inline(always)]
pub(super) fn members(json: &[u8], mut visit: impl FnMut(Member) -> Option<()>) -> Option<usize> {
    if json.first() != Some(&b'{') {
        return None;
    }

    items(
        json,
        b'}',
        #[inline(always)]
        |quote| {
            if json.get(quote) != Some(&b'"') {
                return None;
            }
            let (key_end, name_has_escapes) = string(json, quote)?;
            let (b':', colon) = token(json, key_end)? else {
                return None;
            };
            let (_, start) = token(json, colon + 1)?;
            let (end, layout) = value(json, start)?;
            visit(Member {
                name: quote + 1..key_end - 1,
                name_has_escapes,
                value: start..end,
                layout,
            })?;
            Some(end)
        },
    )
}
