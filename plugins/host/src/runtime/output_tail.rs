//! [`OutputTail`]: the end of what a plugin printed during a call, for failure reports.

/// Bytes that are kept.
const BYTES_MAX: usize = 900;

/// The last text of a call.
#[derive(Default)]
pub(crate) struct OutputTail(Vec<u8>);

impl OutputTail {
    /// Discards the text before a new call.
    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    /// Adds text, and drops the oldest bytes beyond the limit.
    pub(crate) fn add(&mut self, text: &[u8]) {
        self.0
            .extend_from_slice(&text[text.len().saturating_sub(BYTES_MAX)..]);
        let excess = self.0.len().saturating_sub(BYTES_MAX);
        self.0.drain(..excess);
    }

    /// The text on one line, without control characters; `None` if it is empty.
    pub(crate) fn text(&self) -> Option<String> {
        let text = String::from_utf8_lossy(&self.0);
        let words = text.split(|letter: char| letter.is_whitespace() || is_control(letter));
        let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
        (!words.is_empty()).then(|| words.join(" "))
    }
}

/// Matches control characters, including bidirectional ones.
fn is_control(letter: char) -> bool {
    letter.is_control()
        || matches!(letter, '\u{61c}' | '\u{200e}' | '\u{200f}')
        || matches!(letter, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_is_kept_within_bounds_on_one_harmless_line() {
        let mut tail = OutputTail::default();
        assert_eq!(tail.text(), None);
        tail.add(&[b'x'; 5_000]);
        tail.add("\u{1b}[31mno such\norder: \u{202e}é\0".as_bytes());
        tail.add(b"\xff");
        let text = tail.text().expect("there is text");
        assert!(text.len() <= BYTES_MAX + 2, "{}", text.len());
        assert!(text.ends_with(" [31mno such order: é \u{fffd}"), "{text}");
        tail.clear();
        assert_eq!(tail.text(), None);
    }
}
