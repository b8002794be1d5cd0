//! [`Text`]: a shared string.

use std::borrow::Borrow;
use std::hash::{Hash, Hasher};
use std::ops::Range;
use std::rc::Rc;

use super::scan::WINDOW_BYTES;

/// A slice of a shared string. Most strings of an event are slices of its data.
#[derive(Clone)]
pub(crate) struct Text {
    owner: Rc<String>,
    range: Range<usize>,
}

impl Text {
    #[inline]
    pub(crate) fn as_str(&self) -> &str {
        &self.owner[self.range.clone()]
    }

    #[inline(always)]
    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.owner.as_bytes()[self.range.clone()]
    }

    /// Its bytes, and a few of its owner's after them. A scan is faster if it can read ahead.
    #[inline(always)]
    pub(super) fn padded_bytes(&self) -> &[u8] {
        let end = self.owner.len().min(self.range.end + WINDOW_BYTES);
        &self.owner.as_bytes()[self.range.start..end]
    }

    /// Compares the lengths first, which decides most comparisons of keys.
    #[inline(always)]
    pub(super) fn has_bytes(&self, bytes: &[u8]) -> bool {
        self.range.end - self.range.start == bytes.len() && self.as_bytes() == bytes
    }

    /// Whether both are slices of the same string, rather than equal by coincidence.
    pub(crate) fn shares_owner(&self, other: &Self) -> bool {
        Rc::ptr_eq(&self.owner, &other.owner)
    }

    /// Whether both are the same slice of the same string.
    pub(super) fn is_same_slice(&self, other: &Self) -> bool {
        self.shares_owner(other) && self.range == other.range
    }

    /// The bytes in `range`, which must lie on character boundaries.
    #[inline(always)]
    pub(crate) fn slice(&self, range: Range<usize>) -> Self {
        Self {
            owner: Rc::clone(&self.owner),
            range: self.range.start + range.start..self.range.start + range.end,
        }
    }

    /// Drops the first and the last byte of a JSON string.
    #[inline(always)]
    pub(super) fn without_quotes(mut self) -> Self {
        self.range = self.range.start + 1..self.range.end - 1;
        self
    }

    /// Appends in place if the string is not shared, so that a loop of appends takes linear time.
    pub(crate) fn append(mut self, more: &str) -> Self {
        match Rc::get_mut(&mut self.owner) {
            Some(owner) => {
                owner.truncate(self.range.end);
                owner.push_str(more);
                self.range.end = owner.len();
                self
            }
            None => [self.as_str(), more].concat().into(),
        }
    }
}

impl From<String> for Text {
    fn from(text: String) -> Self {
        Self {
            range: 0..text.len(),
            owner: Rc::new(text),
        }
    }
}

impl From<&str> for Text {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl Borrow<[u8]> for Text {
    fn borrow(&self) -> &[u8] {
        self.as_bytes()
    }
}

impl PartialEq for Text {
    fn eq(&self, other: &Self) -> bool {
        self.has_bytes(other.as_bytes())
    }
}

impl Eq for Text {}

impl Hash for Text {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_bytes().hash(state);
    }
}
