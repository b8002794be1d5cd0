//! Patterns in which `*` matches any text, including the empty string.

use crate::filter::budget::Cost;
use crate::limit;

/// A pattern, split at its wildcards.
#[derive(Clone, Debug, PartialEq)]
pub struct Wildcard {
    /// The part before the first wildcard.
    first: Box<str>,
    /// The parts between wildcards, in order.
    middle: Box<[Box<str>]>,
    /// The part after the last wildcard; none when the pattern has no wildcard.
    last: Option<Box<str>>,
}

impl Wildcard {
    /// Reads a pattern. `\*` is an asterisk, and `\\` a backslash.
    ///
    /// # Errors
    /// A message that describes the problem with the pattern.
    pub fn parse(pattern: &str) -> Result<Self, String> {
        let mut parts = split(pattern)?.into_iter().map(Into::into);
        let first = parts.next().unwrap_or_default();
        let last = parts.next_back();
        let middle: Box<[Box<str>]> = parts.collect();
        if middle.iter().any(|part| part.is_empty()) {
            return Err("must not have consecutive wildcards; use one".into());
        }

        let wildcards = middle.len() + usize::from(last.is_some());
        if wildcards > limit::FILTER_WILDCARDS_MAX {
            let count_max = limit::FILTER_WILDCARDS_MAX;
            return Err(format!(
                "must have at most {count_max} wildcards, got {wildcards}"
            ));
        }
        Ok(Self {
            first,
            middle,
            last,
        })
    }

    /// The cost of [`Wildcard::matches`].
    pub(super) fn cost(&self) -> Cost {
        let (first, last) = self.ends();
        let searches = self.middle.iter().map(|part| 3 + part.len() / 4);
        Cost {
            steps: 1 + (first.len() + last.len()) / 64 + searches.sum::<usize>(),
            scans: usize::from(!self.middle.is_empty()),
        }
    }

    /// The prefix and the suffix that every matching text has.
    pub(super) fn ends(&self) -> (&str, &str) {
        (&self.first, self.last.as_deref().unwrap_or(&self.first))
    }

    /// Whether the pattern may match a text with the prefix `begin` and the suffix `end`. The parts
    /// between wildcards are ignored, so false positives are possible.
    pub fn may_have_ends(&self, begin: &str, end: &str) -> bool {
        let Some(last) = &self.last else {
            let rest = self.first.strip_prefix(begin);
            return rest.is_some_and(|rest| rest.ends_with(end));
        };
        let begins = self.first.starts_with(begin) || begin.starts_with(&*self.first);
        begins && (last.ends_with(end) || end.ends_with(&**last))
    }

    /// Whether the pattern matches `text`. Each part is searched after the first match of the part
    /// before. No backtracking is needed, so the work is bounded by the length of the text.
    pub fn matches(&self, text: &str) -> bool {
        let Some(last) = &self.last else {
            return *text == *self.first;
        };
        let rest = text.strip_prefix(&*self.first);
        let Some(mut rest) = rest.and_then(|rest| rest.strip_suffix(&**last)) else {
            return false;
        };
        self.middle.iter().all(|part| match rest.find(&**part) {
            Some(at) => {
                rest = &rest[at + part.len()..];
                true
            }
            None => false,
        })
    }
}

/// The parts between wildcards, without escapes.
fn split(pattern: &str) -> Result<Vec<String>, String> {
    let mut parts = vec![String::new()];
    let mut characters = pattern.chars();
    while let Some(character) = characters.next() {
        let plain = match character {
            '*' => {
                parts.push(String::new());
                continue;
            }
            '\\' => match characters.next() {
                Some(escaped @ ('*' | '\\')) => escaped,
                _ => return Err("has a backslash that is followed by neither * nor \\".into()),
            },
            plain => plain,
        };
        if let Some(part) = parts.last_mut() {
            part.push(plain);
        }
    }
    Ok(parts)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use proptest::prelude::*;

    use super::*;

    /// A naive matcher that backtracks.
    fn naive(pattern: &[char], text: &[char]) -> bool {
        match (pattern.split_first(), text.split_first()) {
            (None, None) => true,
            (Some(('*', rest)), _) => (0..=text.len()).any(|skipped| naive(rest, &text[skipped..])),
            (Some((own, rest)), Some((other, behind))) => own == other && naive(rest, behind),
            _ => false,
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4_000))]
        #[test]
        fn a_pattern_matches_what_trying_every_way_finds(pattern in "(\\*?[ab]{1,2}){0,4}\\*?", text in "[ab]{0,10}") {
            let characters = |text: &str| text.chars().collect::<Vec<_>>();
            let expected = naive(&characters(&pattern), &characters(&text));
            prop_assert_eq!(Wildcard::parse(&pattern).unwrap().matches(&text), expected);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4_000))]
        #[test]
        fn whatever_a_pattern_describes_has_ends_that_it_may_have(
            pattern in "(\\*?[ab]{1,2}){0,3}\\*?",
            begin in "[ab]{0,3}",
            middle in "[ab]{0,3}",
            end in "[ab]{0,3}",
        ) {
            let pattern = Wildcard::parse(&pattern).unwrap();
            let text = format!("{begin}{middle}{end}");
            prop_assert!(!pattern.matches(&text) || pattern.may_have_ends(&begin, &end));
        }
    }

    #[test]
    fn parts_never_overlap() {
        assert!(!Wildcard::parse("aba*bab").unwrap().matches("abab"));
        assert!(Wildcard::parse("aba*bab").unwrap().matches("ababab"));
    }
}
