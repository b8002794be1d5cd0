//! [`IndexKey`]: what a value must have to match a condition.

use std::cell::OnceCell;

use crate::filter::condition::{Comparison, Condition, Matcher};
use crate::filter::fold;
use crate::filter::number::Number;

/// The longest substring that is looked up. Longer ones are truncated, which only adds candidates.
const PIECE_BYTES_MAX: usize = 128;

/// How many bytes of a text are case-folded for a lookup. Folding shrinks a text to a third at
/// most, so the result covers the longest piece.
const FOLDED_BYTES_MAX: usize = 4 * PIECE_BYTES_MAX;

/// What a value must have to match a condition.
#[derive(Debug, PartialEq, Hash)]
pub(super) enum IndexKey<'a> {
    /// Any value.
    Value,
    Null,
    Boolean(bool),
    Number(&'a Number<'a>),
    /// The text has this piece.
    Text(Shape, &'a str),
}

/// Which substring of a text is looked up. The lengths are in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Shape {
    Whole,
    Prefix(usize),
    Suffix(usize),
    /// The whole text, case-folded. `FoldedPrefix` is a prefix of the folded text.
    FoldedWhole,
    FoldedPrefix(usize),
}

impl<'a> IndexKey<'a> {
    /// Returns the key of a condition, or `None` if it matches an absent value.
    pub(super) fn of(condition: &'a Condition) -> Option<Self> {
        match condition {
            Condition::Absent => None,
            Condition::Present | Condition::AnythingBut(_) => Some(Self::Value),
            Condition::Is(matcher) => Some(Self::of_matcher(matcher)),
        }
    }

    fn of_matcher(matcher: &'a Matcher) -> Self {
        match matcher {
            Matcher::Null => Self::Null,
            Matcher::Boolean(value) => Self::Boolean(*value),
            Matcher::Number(number) => Self::Number(number),
            Matcher::Numeric(comparisons) => match &comparisons[..] {
                [(Comparison::Equal, number)] => Self::Number(number),
                _ => Self::Value,
            },
            Matcher::Text(text) if text.len() <= PIECE_BYTES_MAX => Self::Text(Shape::Whole, text),
            Matcher::Text(text) | Matcher::Prefix(text) => Self::prefix(Shape::Prefix, text),
            Matcher::Suffix(text) => Self::suffix(text),
            Matcher::IgnoreCase(text) if text.len() <= PIECE_BYTES_MAX => {
                Self::Text(Shape::FoldedWhole, text)
            }
            Matcher::IgnoreCase(text) | Matcher::PrefixIgnoreCase(text) => {
                Self::prefix(Shape::FoldedPrefix, text)
            }
            Matcher::Wildcard(wildcard) => match wildcard.ends() {
                ("", last) => Self::suffix(last),
                (first, _) => Self::prefix(Shape::Prefix, first),
            },
            Matcher::SuffixIgnoreCase(_) | Matcher::Network(..) => Self::Value,
        }
    }

    fn prefix(shape: impl FnOnce(usize) -> Shape, text: &'a str) -> Self {
        let piece = &text[..text.floor_char_boundary(PIECE_BYTES_MAX)];
        Self::Text(shape(piece.len()), piece)
    }

    fn suffix(text: &'a str) -> Self {
        let from = text.len().saturating_sub(PIECE_BYTES_MAX);
        let piece = &text[text.ceil_char_boundary(from)..];
        Self::Text(Shape::Suffix(piece.len()), piece)
    }
}

/// A text whose substrings are looked up.
pub(super) struct TextForms<'a> {
    text: &'a str,
    /// The beginning of the text, folded once it is needed.
    folded: OnceCell<String>,
}

impl<'a> TextForms<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Self {
            text,
            folded: OnceCell::new(),
        }
    }

    /// Returns the substring of this shape, or `None` if no condition could match one.
    pub(super) fn piece(&self, shape: Shape) -> Option<&str> {
        let is_short = |text: &&str| text.len() <= PIECE_BYTES_MAX;
        match shape {
            Shape::Whole => Some(self.text).filter(is_short),
            Shape::Prefix(length) => self.text.get(..length),
            Shape::Suffix(length) => self.text.get(self.text.len().checked_sub(length)?..),
            Shape::FoldedWhole => Some(self.folded()).filter(is_short),
            Shape::FoldedPrefix(length) => self.folded().get(..length),
        }
    }

    fn folded(&self) -> &str {
        self.folded.get_or_init(|| {
            let end = self.text.floor_char_boundary(FOLDED_BYTES_MAX);
            fold::fold(&self.text[..end]).collect()
        })
    }
}
