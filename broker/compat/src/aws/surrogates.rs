//! Handles unpaired UTF-16 surrogates in JSON, which JavaScript produces when it truncates a
//! string.

/// High surrogates are `HIGH..LOW`, and low surrogates are `LOW..END`.
const HIGH: u16 = 0xD800;
const LOW: u16 = 0xDC00;
const END: u16 = 0xE000;

const ESCAPE_BYTES: usize = r"\uffff".len();

/// Replaces the escape of each unpaired surrogate with that of U+FFFF.
pub(super) fn replace_lone(json: &[u8]) -> Vec<u8> {
    let escaped_unit = |at: usize| {
        let digits = json.get(at..at + ESCAPE_BYTES)?.strip_prefix(b"\\u")?;
        u16::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
    };

    let mut text = json.to_vec();
    let mut at = 0;
    while at < json.len() {
        at += match escaped_unit(at) {
            Some(HIGH..LOW) if matches!(escaped_unit(at + ESCAPE_BYTES), Some(LOW..END)) => {
                2 * ESCAPE_BYTES
            }
            Some(HIGH..END) => {
                text[at..at + ESCAPE_BYTES].copy_from_slice(br"\uffff");
                ESCAPE_BYTES
            }
            // Skip the escaped character too, because it may be a backslash.
            _ if json[at] == b'\\' => 2,
            _ => 1,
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
