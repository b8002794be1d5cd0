//! Compares the output that a page shows with what its commands print now.

use std::sync::LazyLock;

use regex::Regex;

/// What differs from run to run, and the word that stands for it while two lines are compared.
const VOLATILE: [(&str, &str); 6] = [
    (r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", "UUID"),
    (r"\d{4}-\d\d-\d\d[T ][0-9:.]+Z?", "TIME"),
    (
        r"\b(\d+(\.\d+)?|<1) ?(µs|ms|s|min|B|KiB|MiB|GiB)\b",
        "AMOUNT",
    ),
    (r"\b\d+\.\d+ times\b", "RATIO times"),
    (r"\b[A-Za-z0-9_-]{32,}\b", "SECRET"),
    (r":\d{4,5}\b", ":PORT"),
];

static PATTERNS: LazyLock<Vec<(Regex, &str)>> = LazyLock::new(|| {
    let compile = |(pattern, word)| (Regex::new(pattern).expect("a pattern"), word);
    VOLATILE.map(compile).into()
});

/// Whether the page shows what was printed, line for line.
///
/// Ids, times, sizes and the width of a table may differ; `…` on the page stands for anything on its
/// line.
pub(crate) fn is_shown(printed: &str, shown: &str) -> bool {
    let mut lines = printed.lines().zip(shown.lines());
    let is_same = |(printed, shown)| matches(&steady(printed), &steady(shown));
    printed.lines().count() == shown.lines().count() && lines.all(is_same)
}

/// The line without what differs from run to run, and with one character in place of each run of
/// spaces or lines.
fn steady(line: &str) -> String {
    let mut steady = line.trim_end().to_owned();
    for (pattern, word) in PATTERNS.iter() {
        steady = pattern.replace_all(&steady, *word).into_owned();
    }
    let mut narrow = String::new();
    for letter in steady.chars() {
        if !(matches!(letter, ' ' | '─' | '═') && narrow.ends_with(letter)) {
            narrow.push(letter);
        }
    }
    narrow
}

/// Whether the text has the parts around each `…`, in their order.
fn matches(printed: &str, shown: &str) -> bool {
    let parts: Vec<&str> = shown.split('…').collect();
    let Some(mut rest) = printed.strip_prefix(parts[0]) else {
        return false;
    };
    for part in &parts[1..] {
        let Some(at) = rest.find(part) else {
            return false;
        };
        rest = &rest[at + part.len()..];
    }
    rest.is_empty() || parts.len() > 1 && parts.last() == Some(&"")
}

#[test]
fn a_page_may_show_another_time_but_not_another_number_of_events() {
    let printed = "jobs: 2 ready; the oldest is 1.5 s old";
    assert!(is_shown(printed, "jobs: 2 ready; the oldest is 20 ms old"));
    assert!(!is_shown(printed, "jobs: 3 ready; the oldest is 1.5 s old"));
    assert!(is_shown("│ a    ┆ 1 │", "│ a ┆ 1 │"));
    assert!(!is_shown("│ a ┆ 1 │\n", "│ a ┆ 1 │\nmore"));
}
