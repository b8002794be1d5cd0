//! Splits JSON into tokens without checking its syntax, which is the task of `JSON.parse`.

use std::ops::Range;

/// A part of JSON text. Commas and white space are skipped.
pub(crate) enum Token {
    /// A member's name, without its quotes.
    Name(Range<usize>),
    /// A string without its quotes, or the first letter of `true`, `false` or `null`.
    Text(Range<usize>),
    Number(Range<usize>),
    /// The start of an object or array, with its position.
    Open(usize),
    /// The end of an object or array, with the position after it.
    Close(usize),
}

pub(crate) struct Tokens<'a> {
    pub(crate) json: &'a [u8],
    pub(crate) position: usize,
}

impl Tokens<'_> {
    /// Reads a string whose opening quote has been passed.
    #[inline(always)]
    fn string(&mut self) -> Option<Token> {
        let start = self.position;
        let mut end = start;
        loop {
            end += plain_length(self.json.get(end..)?);
            match self.json.get(end)? {
                b'"' => break,
                b'\\' => end += 2,
                _ => {}
            }
        }

        self.position = end + 1;
        loop {
            match self.json.get(self.position) {
                Some(b':') => {
                    self.position += 1;
                    return Some(Token::Name(start..end));
                }
                Some(..=b' ') => self.position += 1,
                _ => return Some(Token::Text(start..end)),
            }
        }
    }

    #[inline(always)]
    fn skip_scalar(&mut self) {
        let mut rest = &self.json[self.position..];
        while let [b'-'..=b'9' | b'a'..=b'z' | b'E' | b'+', tail @ ..] = rest {
            rest = tail;
        }
        self.position = self.json.len() - rest.len();
    }
}

impl Iterator for Tokens<'_> {
    type Item = Token;

    // A call per token would cost more fuel than reading the token.
    #[inline(always)]
    fn next(&mut self) -> Option<Token> {
        loop {
            let start = self.position;
            let first = self.json.get(start)?;
            self.position += 1;

            match first {
                b'"' => return self.string(),
                b'{' | b'[' => return Some(Token::Open(start)),
                b'}' | b']' => return Some(Token::Close(self.position)),
                b'-' | b'0'..=b'9' => {
                    self.skip_scalar();
                    return Some(Token::Number(start..self.position));
                }
                b't' | b'f' | b'n' => {
                    self.skip_scalar();
                    return Some(Token::Text(start..start + 1));
                }
                _ => {}
            }
        }
    }
}

/// Counts the bytes before the first quote or backslash, among the first eight.
#[inline(always)]
fn plain_length(bytes: &[u8]) -> usize {
    const ONES: u64 = u64::from_le_bytes([1; 8]);

    let Some(chunk) = bytes.first_chunk() else {
        return bytes
            .iter()
            .take_while(|byte| !matches!(byte, b'"' | b'\\'))
            .count();
    };

    // Subtracting 1 from each byte sets the high bit of the first that was 0.
    let zero_bytes = |word: u64| word.wrapping_sub(ONES) & !word & (ONES << 7);
    let word = u64::from_le_bytes(*chunk);
    let quotes = zero_bytes(word ^ (ONES * u64::from(b'"')));
    let backslashes = zero_bytes(word ^ (ONES * u64::from(b'\\')));
    (quotes | backslashes).trailing_zeros() as usize / 8
}
