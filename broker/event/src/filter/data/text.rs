//! [`Text`]: JSON text that is known to be well-formed, read piece by piece. The results for
//! malformed text are unspecified.

use std::borrow::Cow;
use std::fmt;

use serde::de::{Deserialize, Deserializer, Visitor};

/// The text that has not been read yet.
pub(super) struct Text<'e>(&'e [u8]);

/// A string with its quotes.
pub(super) struct Quoted<'e> {
    text: &'e [u8],
    has_escapes: bool,
}

impl<'e> Text<'e> {
    pub(super) fn new(text: &'e [u8]) -> Self {
        Self(text)
    }

    /// The next byte that is not white space.
    pub(super) fn peek(&mut self) -> Option<u8> {
        let space = |byte: &u8| matches!(byte, b' ' | b'\t' | b'\n' | b'\r');
        let spaces = self.0.iter().take_while(|byte| space(byte)).count();
        self.0 = &self.0[spaces..];
        self.0.first().copied()
    }

    /// Consumes `byte`, if it is next.
    pub(super) fn take(&mut self, byte: u8) -> Option<()> {
        if self.peek()? != byte {
            return None;
        }
        self.0 = &self.0[1..];
        Some(())
    }

    /// Consumes a string, if one is next.
    pub(super) fn string(&mut self) -> Option<Quoted<'e>> {
        if self.peek()? != b'"' {
            return None;
        }

        let mut at = 1;
        let mut has_escapes = false;
        loop {
            match self.0.get(at)? {
                b'"' => break,
                b'\\' => {
                    has_escapes = true;
                    at += 2;
                }
                _ => at += 1,
            }
        }
        let (text, rest) = self.0.split_at(at + 1);
        self.0 = rest;
        Some(Quoted { text, has_escapes })
    }

    /// Consumes a number, `true`, `false` or `null`.
    pub(super) fn word(&mut self) -> Option<&'e str> {
        self.peek()?;
        let ends = |byte: &u8| matches!(byte, b',' | b']' | b'}' | b' ' | b'\t' | b'\n' | b'\r');
        let length = self.0.iter().position(ends).unwrap_or(self.0.len());
        let (word, rest) = self.0.split_at(length);
        self.0 = rest;
        std::str::from_utf8(word).ok()
    }

    /// Skips a value of any depth.
    pub(super) fn skip(&mut self) -> Option<()> {
        let mut depth = 0_usize;
        loop {
            match self.peek()? {
                b'"' => {
                    self.string()?;
                }
                b'[' | b'{' => {
                    self.0 = &self.0[1..];
                    depth += 1;
                }
                b']' | b'}' => {
                    self.0 = &self.0[1..];
                    depth = depth.checked_sub(1)?;
                }
                b',' | b':' => self.0 = &self.0[1..],
                _ => {
                    self.non_empty_word()?;
                }
            }
            if depth == 0 {
                return Some(());
            }
        }
    }

    /// Consumes a non-empty word, so that a loop over malformed text always advances or ends.
    fn non_empty_word(&mut self) -> Option<&'e str> {
        self.word().filter(|word| !word.is_empty())
    }
}

impl<'e> Quoted<'e> {
    /// Unescapes the string. A lone surrogate becomes U+FFFD.
    pub(super) fn read(&self) -> Option<Cow<'e, str>> {
        if self.has_escapes {
            return serde_json::from_slice::<Lenient>(self.text)
                .ok()
                .map(|text| text.0.into());
        }
        let text = self.text.get(1..self.text.len() - 1)?;
        std::str::from_utf8(text).ok().map(Into::into)
    }
}

/// A string that may contain lone surrogates.
struct Lenient(String);

impl<'de> Deserialize<'de> for Lenient {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_bytes(LenientVisitor)
    }
}

struct LenientVisitor;

impl Visitor<'_> for LenientVisitor {
    type Value = Lenient;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    /// `serde_json` encodes a lone surrogate as three bytes of invalid UTF-8 that begin with
    /// `0xed`. Each such sequence becomes one U+FFFD.
    fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Lenient, E> {
        let mut text = String::with_capacity(bytes.len());
        for chunk in bytes.utf8_chunks() {
            text.push_str(chunk.valid());
            if chunk.invalid().first() == Some(&0xed) {
                text.push(char::REPLACEMENT_CHARACTER);
            }
        }
        Ok(Lenient(text))
    }
}
