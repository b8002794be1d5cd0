//! Checks and skips JSON. Each `…_end` function returns the position after a valid piece.

/// Whether this is one JSON value in UTF-8, as RFC 8259 defines it.
pub fn is_valid(json: &[u8]) -> bool {
    let end = value_end(json, skip_space(json, 0));
    end.is_some_and(|end| skip_space(json, end) == json.len()) && str::from_utf8(json).is_ok()
}

/// Skips a value of any depth, without recursion.
pub(crate) fn value_end(json: &[u8], start: usize) -> Option<usize> {
    // The brackets that will close the innermost open container, and those around it.
    let mut closer = None;
    let mut outer_closers = Vec::new();

    let mut at = start;
    loop {
        let first = *json.get(at)?;
        if matches!(first, b'{' | b'[') {
            let own_closer = if first == b'{' { b'}' } else { b']' };
            at = skip_space(json, at + 1);
            if *json.get(at)? != own_closer {
                outer_closers.extend(closer.replace(own_closer));
                at = entry_value(json, at, own_closer)?;
                continue;
            }
            at += 1;
        } else {
            at = scalar_end(json, at, first)?;
        }

        // A value has ended. Close containers until one has another entry.
        loop {
            let Some(expected) = closer else {
                return Some(at);
            };
            at = skip_space(json, at);
            let separator = *json.get(at)?;
            at += 1;

            if separator == b',' {
                at = entry_value(json, skip_space(json, at), expected)?;
                break;
            }
            if separator != expected {
                return None;
            }
            closer = outer_closers.pop();
        }
    }
}

// Calls would cost more fuel than the work of the functions below.
#[inline(always)]
pub(crate) fn skip_space(json: &[u8], mut at: usize) -> usize {
    while let Some(&byte) = json.get(at) {
        if byte > b' ' || !matches!(byte, b' ' | b'\n' | b'\r' | b'\t') {
            break;
        }
        at += 1;
    }
    at
}

/// Returns where an entry's value starts, which in an object is after a name and a colon.
#[inline(always)]
fn entry_value(json: &[u8], start: usize, closer: u8) -> Option<usize> {
    if closer == b']' {
        return Some(start);
    }
    if *json.get(start)? != b'"' {
        return None;
    }

    let colon = skip_space(json, string_end(json, start)?);
    (*json.get(colon)? == b':').then(|| skip_space(json, colon + 1))
}

#[inline(always)]
fn scalar_end(json: &[u8], start: usize, first: u8) -> Option<usize> {
    let word_end = |word: &[u8]| json[start..].starts_with(word).then(|| start + word.len());
    match first {
        b'"' => string_end(json, start),
        b't' => word_end(b"true"),
        b'f' => word_end(b"false"),
        b'n' => word_end(b"null"),
        b'-' => unsigned_end(json, start + 1),
        _ => unsigned_end(json, start),
    }
}

#[inline(always)]
fn unsigned_end(json: &[u8], start: usize) -> Option<usize> {
    let mut at = match json.get(start)? {
        b'0' => start + 1,
        _ => digits_end(json, start)?,
    };

    if json.get(at) == Some(&b'.') {
        at = digits_end(json, at + 1)?;
    }
    if matches!(json.get(at), Some(b'e' | b'E')) {
        let has_sign = matches!(json.get(at + 1), Some(b'+' | b'-'));
        at = digits_end(json, if has_sign { at + 2 } else { at + 1 })?;
    }
    Some(at)
}

#[inline(always)]
fn digits_end(json: &[u8], start: usize) -> Option<usize> {
    let mut at = start;
    while json.get(at).is_some_and(u8::is_ascii_digit) {
        at += 1;
    }
    (at > start).then_some(at)
}

/// Skips the string whose opening quote is at `start`.
#[inline(always)]
pub(crate) fn string_end(json: &[u8], start: usize) -> Option<usize> {
    let mut at = start + 1;
    loop {
        at = plain_end(json, at);
        match json.get(at)? {
            b'"' => return Some(at + 1),
            b'\\' => at = escape_end(json, at)?,
            ..b' ' => return None,
            _ => at += 1,
        }
    }
}

/// Skips eight bytes at a time, up to a quote, a backslash, a control character or the last bytes.
#[inline(always)]
fn plain_end(json: &[u8], mut at: usize) -> usize {
    const ONES: u64 = u64::from_le_bytes([1; 8]);

    while let Some(chunk) = json.get(at..).and_then(<[u8]>::first_chunk) {
        // Subtracting a limit from each byte sets the high bit of the first that was below it.
        let word = u64::from_le_bytes(*chunk);
        let controls = word.wrapping_sub(ONES * u64::from(b' '));
        let quotes = (word ^ (ONES * u64::from(b'"'))).wrapping_sub(ONES);
        let backslashes = (word ^ (ONES * u64::from(b'\\'))).wrapping_sub(ONES);

        let stops = (controls | quotes | backslashes) & !word & (ONES << 7);
        if stops != 0 {
            return at + stops.trailing_zeros() as usize / 8;
        }
        at += 8;
    }
    at
}

fn escape_end(json: &[u8], backslash: usize) -> Option<usize> {
    match json.get(backslash + 1)? {
        b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't' => Some(backslash + 2),
        b'u' => {
            let end = backslash + r"\u0000".len();
            let digits = json.get(backslash + 2..end)?;
            digits.iter().all(u8::is_ascii_hexdigit).then_some(end)
        }
        _ => None,
    }
}
