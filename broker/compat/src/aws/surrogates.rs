//! Handles unpaired UTF-16 surrogates in JSON, which JavaScript produces when it truncates a
//! string.

/// Replaces the escape of each unpaired surrogate with that of U+FFFF.
pub(super) fn replace_lone(json: &[u8]) -> Vec<u8> {
    let unit = |at: usize| {
        let digits = json.get(at..at + 6)?.strip_prefix(b"\\u")?;
        u16::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
    };
    let (mut text, mut at) = (json.to_vec(), 0);
    while at < json.len() {
        at += match unit(at) {
            Some(0xD800..0xDC00) if matches!(unit(at + 6), Some(0xDC00..0xE000)) => 12,
            Some(0xD800..0xE000) => {
                text[at + 2..at + 6].fill(b'f');
                6
            }
            _ => 1 + usize::from(json[at] == b'\\'),
        };
    }
    text
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_unpaired_surrogates_are_replaced() {
        let json = super::replace_lone(br#"["\ud83c\ud83c\udf55", "\udf55", "\\ud83c"]"#);
        let read: Vec<String> = serde_json::from_slice(&json).expect("JSON");
        assert_eq!(read, ["\u{ffff}\u{1f355}", "\u{ffff}", "\\ud83c"]);
    }
}
