//! Case-insensitive comparison of text.

/// The full Unicode case folding of a text: two texts differ only in case if their foldings are
/// equal. So Σ, σ and ς are the same, and ß is ss. Each character is mapped to lower case, to upper
/// case, and to lower case again.
pub(super) fn fold(text: &str) -> impl DoubleEndedIterator<Item = char> {
    text.chars().flat_map(|character| {
        let lower = character.to_lowercase();
        // The dotless i folds to itself, although it has an upper case.
        let upper = lower.flat_map(|lower| match lower {
            'ı' => Cased::Kept(std::iter::once(lower)),
            _ => Cased::Upper(lower.to_uppercase()),
        });
        upper.flat_map(char::to_lowercase)
    })
}

enum Cased {
    Kept(std::iter::Once<char>),
    Upper(std::char::ToUppercase),
}

impl Iterator for Cased {
    type Item = char;

    fn next(&mut self) -> Option<char> {
        match self {
            Self::Kept(one) => one.next(),
            Self::Upper(upper) => upper.next(),
        }
    }
}

impl DoubleEndedIterator for Cased {
    fn next_back(&mut self) -> Option<char> {
        match self {
            Self::Kept(one) => one.next_back(),
            Self::Upper(upper) => upper.next_back(),
        }
    }
}

/// Whether the case folding of `text` equals `folded`.
pub(super) fn equals(text: &str, folded: &str) -> bool {
    fold(text).eq(folded.chars())
}

/// Whether `text` begins with `folded`.
pub(super) fn begins(text: &str, folded: &str) -> bool {
    let mut characters = fold(text);
    folded
        .chars()
        .all(|expected| characters.next() == Some(expected))
}

/// Whether `text` ends with `folded`.
pub(super) fn ends(text: &str, folded: &str) -> bool {
    let mut characters = fold(text);
    let mut folded = folded.chars().rev();
    folded.all(|expected| characters.next_back() == Some(expected))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn folded(text: &str) -> String {
        fold(text).collect()
    }

    #[test]
    fn forms_of_one_letter_are_equal() {
        for same in [
            &["ΟΔΟΣ", "οδος", "οδοσ", "Οδος"][..],
            &["STRASSE", "straße", "STRAẞE"],
            &["K", "k", "\u{212a}"],
            &["ſ", "s", "S"],
            &["İ", "i\u{307}"],
            &["ﬃ", "FFI"],
            &["Ǆ", "ǅ", "ǆ"],
        ] {
            for text in same {
                assert_eq!(folded(text), folded(same[0]), "{text}");
                assert!(equals(text, &folded(same[0])));
            }
        }
        assert_ne!(folded("ı"), folded("i"));
        assert_ne!(folded("a"), folded("á"));
    }

    #[test]
    fn ends_are_looked_at_character_by_character() {
        assert!(begins("ΟΔΟΣ ΠΑΠΑ", &folded("οδος")));
        assert!(ends("Η ΟΔΟΣ", &folded("οδοσ")));
        assert!(ends("STRASSE", &folded("aße")));
        assert!(begins("x", "") && ends("", ""));
        assert!(!begins("a", "ab") && !ends("b", "ab"));
    }

    #[test]
    fn folding_twice_changes_nothing() {
        for character in (0..=u32::from(char::MAX)).filter_map(char::from_u32) {
            let once = folded(&character.to_string());
            assert_eq!(folded(&once), once, "{character:?}");
        }
    }
}
