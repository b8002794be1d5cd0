//! Explains why a text is not JSON, if it is in a format that people mistake for it.

/// Formats the parser's error, with the likely cause if there is a known one.
pub(crate) fn explain(text: &str, error: &serde_json::Error) -> String {
    match cause(text, error) {
        Some(cause) => format!("{cause} ({error})"),
        None => error.to_string(),
    }
}

fn cause(text: &str, error: &serde_json::Error) -> Option<&'static str> {
    if text.trim().is_empty() {
        return Some("it is empty");
    }
    let mut lines = text.lines().map(str::trim);
    let first = lines.find(|line| !line.is_empty() && !line.starts_with('#'));
    let first = first.unwrap_or_default();
    let is_json = first.starts_with(['{', '[', '/']);
    let has_yaml_key = first.split_once(':').is_some_and(|(key, value)| {
        !key.contains([',', '"']) && (value.is_empty() || value.starts_with(' '))
    });
    if !is_json && (first == "---" || first.starts_with("- ") || has_yaml_key) {
        return Some("it looks like YAML; convert it to JSON");
    }
    if !is_json && first.contains([',', ';', '\t']) && text.trim().contains('\n') {
        return Some("it looks like CSV; convert it to JSON Lines");
    }
    if !error.is_syntax() {
        return None;
    }

    // Look at the character at which the parser stopped.
    let line = text.split('\n').nth(error.line().saturating_sub(1))?;
    let column = line.floor_char_boundary(error.column().saturating_sub(1));
    Some(match line[column..].chars().next()? {
        '/' | '#' => "JSON has no comments",
        '\u{201c}' | '\u{201d}' | '\u{201e}' | '\u{2018}' | '\u{2019}' => {
            "it has curly quotes, where JSON needs \""
        }
        '\'' => "it has single quotes, where JSON needs \"",
        '\u{a0}' | '\u{202f}' => "it has a no-break space",
        '\u{200b}' | '\u{feff}' => "it has an invisible zero-width character",
        '\u{ff0c}' | '\u{ff1a}' | '\u{3000}' => "it has a full-width comma, colon or space",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn near_formats_are_named() {
        for (text, expected) in [
            ("---\nqueues:\n  work: {}\n", "it looks like YAML"),
            ("# staging\nqueues:\n  work: {}\n", "it looks like YAML"),
            ("// staging: eu\n{}", "JSON has no comments"),
            ("{\"a\": 1 /* one */}", "JSON has no comments"),
            ("{\"é\":\u{a0}{}}", "it has a no-break space"),
            ("{\u{201c}queues\u{201d}: {}}", "it has curly quotes"),
            (" \n", "it is empty"),
            ("id,total\n1,2\n", "it looks like CSV"),
            ("\"id\",\"total\"\n1,2\n", "it looks like CSV"),
            ("{\"a\": \"it's\",\n", "EOF while parsing"),
        ] {
            let error = serde_json::from_str::<serde_json::Value>(text).expect_err(text);
            let explained = explain(text, &error);
            assert!(explained.starts_with(expected), "{text}: {explained}");
        }
    }
}
