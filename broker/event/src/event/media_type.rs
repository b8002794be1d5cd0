//! The parts of media types (RFC 2045) that the broker needs.

/// Whether `text` is a media type: `type/subtype`, and whatever parameters follow a semicolon.
#[must_use]
pub fn is_valid(text: &str) -> bool {
    split(essence(text), b'/').is_some_and(|(main, sub)| is_token(main) && is_token(sub))
}

/// Whether the subtype is `json` or ends in `+json`, ignoring case.
#[must_use]
pub fn is_json(text: &str) -> bool {
    split(essence(text), b'/').is_some_and(|(_, sub)| {
        sub.eq_ignore_ascii_case("json") || ends_with_ignore_case(sub, "+json")
    })
}

/// Textual media types outside of `text/`.
const TEXTS: [&str; 10] = [
    "application/xml",
    "application/x-www-form-urlencoded",
    "application/yaml",
    "application/x-yaml",
    "application/toml",
    "application/x-ndjson",
    "application/jsonl",
    "application/javascript",
    "application/graphql",
    "application/sql",
];

/// Whether the media type denotes UTF-8 text: `text/*`, XML, forms and the like. Text in another
/// charset is excluded: as a JSON string it would contradict its `charset`.
#[must_use]
pub fn is_utf8_text(text: &str) -> bool {
    let essence = essence(text).to_ascii_lowercase();
    let is_text = essence.starts_with("text/")
        || essence.ends_with("+xml")
        || essence.ends_with("+yaml")
        || TEXTS.contains(&&*essence);
    is_text && matches!(&*charset(text), "" | "utf-8" | "utf8" | "us-ascii")
}

/// The `charset` parameter in lower case; empty when there is none.
fn charset(text: &str) -> String {
    let mut parameters = text.split(';').skip(1);
    let charset = parameters.find_map(|parameter| {
        let (name, value) = parameter.split_once('=')?;
        name.trim().eq_ignore_ascii_case("charset").then_some(value)
    });
    let value = charset.unwrap_or_default().trim().trim_matches('"');
    value.to_ascii_lowercase()
}

/// The media type without parameters.
fn essence(text: &str) -> &str {
    split(text, b';').map_or(text, |(head, _)| head).trim()
}

/// Splits at an ASCII character. For texts this short, `split_once` takes longer to start.
fn split(text: &str, separator: u8) -> Option<(&str, &str)> {
    let at = text.bytes().position(|byte| byte == separator)?;
    Some((&text[..at], &text[at + 1..]))
}

fn ends_with_ignore_case(text: &str, end: &str) -> bool {
    let start = text.len().checked_sub(end.len());
    start
        .and_then(|start| text.get(start..))
        .is_some_and(|tail| tail.eq_ignore_ascii_case(end))
}

fn is_token(text: &str) -> bool {
    let is_allowed = |byte: u8| {
        matches!(byte, b'^'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'#'..=b'\'')
            || matches!(byte, b'!' | b'*' | b'+' | b'-' | b'.' | b'|' | b'~')
    };
    !text.is_empty() && text.bytes().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_is_recognized_by_the_subtype() {
        for json in [
            "application/json",
            "text/json",
            "Application/JSON; charset=utf-8",
            "application/vnd.acme+json",
            "application/problem+JSON ;x=1",
        ] {
            assert!(is_valid(json) && is_json(json), "{json:?} is JSON");
        }
        for other in [
            "text/plain",
            "application/jsonl",
            "application/x; a=+json",
            "json",
            "",
        ] {
            assert!(!is_json(other), "{other:?} is not JSON");
        }
    }

    #[test]
    fn text_is_recognized_by_media_type_and_charset() {
        for text in [
            "text/plain",
            "Text/HTML; charset=\"UTF-8\"",
            "application/xml",
            "image/svg+xml",
            "application/x-www-form-urlencoded; charset=utf8; x=1",
            "application/xml; version=charset",
        ] {
            assert!(is_utf8_text(text), "{text:?} is text");
        }
        for other in [
            "text/plain; charset=iso-8859-1",
            "application/xml;charset=utf-16",
            "application/octet-stream",
            "multipart/form-data; boundary=x",
            "application/pdf",
        ] {
            assert!(!is_utf8_text(other), "{other:?} is not text");
        }
    }

    #[test]
    fn a_token_has_the_characters_of_rfc_9110() {
        for it in (0..=u8::MAX).map(char::from) {
            let expected = it.is_ascii_alphanumeric() || "!#$%&'*+-.^_`|~".contains(it);
            assert_eq!(is_token(&it.to_string()), expected, "{it:?}");
        }
    }

    #[test]
    fn a_media_type_has_a_type_and_a_subtype() {
        for good in ["text/plain", "a/b;c=d", "application/octet-stream ; x"] {
            assert!(is_valid(good), "{good:?} is a media type");
        }
        for bad in [
            "",
            "text",
            "/",
            "text/",
            "/plain",
            "te xt/plain",
            "a/b/c",
            "ä/b",
        ] {
            assert!(!is_valid(bad), "{bad:?} is not a media type");
        }
    }
}
