//! Measures the nesting depth and the number of values of JSON text.
//!
//! Consumers get several events, unchanged, in one JSON document. An event that is nested too
//! deeply would make the whole document unreadable for most JSON parsers, and filters and schemas
//! could not read its data.

use crate::limit;

/// Levels that a receive response puts around the data of an event.
const ENVELOPE_LEVELS: usize = 4;

// serde_json, and with it each filter, schema and client in Rust, reads 127 levels.
const _: () = assert!(limit::DATA_LEVELS_MAX + ENVELOPE_LEVELS < 128);

/// Whether JSON text is nested deeper than `most` levels. The result for other text is unspecified.
#[must_use]
pub fn is_deeper(text: &[u8], most: usize) -> bool {
    // Counting brackets is much faster than parsing, and few events have more than `most`.
    opening(text) > most && levels(text) > most
}

/// The number of opening brackets. Chunks of 255 bytes are summed in a `u8`, which cannot wrap, so
/// that the compiler vectorizes the loop. Overflow checks prevent that, and cost 10 % of the
/// processor time of an event.
fn opening(text: &[u8]) -> usize {
    let of_piece = |piece: &[u8]| -> usize {
        let ones = piece
            .iter()
            .map(|byte| u8::from(matches!(byte, b'[' | b'{')));
        ones.fold(0_u8, u8::wrapping_add).into()
    };
    text.chunks(u8::MAX.into()).map(of_piece).sum()
}

fn levels(text: &[u8]) -> usize {
    let mut depth = 0_usize;
    let mut deepest = 0;
    let mut bytes = text.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth = depth.saturating_sub(1),
            b'"' => skip_string(&mut bytes),
            _ => {}
        }
        deepest = deepest.max(depth);
    }
    deepest
}

/// The values and objects of JSON text, counted without parsing it.
#[derive(Clone, Copy, Debug)]
pub struct ValueCounts {
    /// An upper bound on the number of values, at any level.
    pub values: usize,
    /// The number of objects.
    pub objects: usize,
}

impl ValueCounts {
    /// Counts. The result for text that is not JSON is unspecified.
    #[must_use]
    pub fn of(text: &[u8]) -> Self {
        let mut values = 1;
        let mut objects = 0;
        let mut bytes = text.iter();
        while let Some(byte) = bytes.next() {
            match byte {
                b'[' | b',' => values += 1,
                b'{' => {
                    values += 1;
                    objects += 1;
                }
                b'"' => skip_string(&mut bytes),
                _ => {}
            }
        }
        Self { values, objects }
    }

    /// About how many bytes the parsed values take, without their strings. The smallest object
    /// allocates a whole node of a B-tree.
    #[must_use]
    pub fn tree_bytes(self) -> usize {
        self.values * 64 + self.objects * 640
    }
}

fn skip_string(bytes: &mut std::slice::Iter<'_, u8>) {
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => return,
            b'\\' => {
                bytes.next();
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOST: usize = limit::DATA_LEVELS_MAX;

    #[test]
    fn brackets_count_outside_of_strings_only() {
        let nested = |levels: usize| format!("{}{}", "[".repeat(levels), "]".repeat(levels));
        assert!(!is_deeper(nested(MOST).as_bytes(), MOST));
        assert!(is_deeper(nested(MOST + 1).as_bytes(), MOST));
        let flat = format!("[{}1]", "{\"a\":[]},".repeat(1_000));
        assert!(!is_deeper(flat.as_bytes(), MOST));
        let text = format!("{{\"a\\\"\":\"{}\"}}", "[".repeat(1_000));
        assert!(!is_deeper(text.as_bytes(), MOST));
    }
}
