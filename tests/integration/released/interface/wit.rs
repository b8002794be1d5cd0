//! The facts of a WIT package: each declaration as a whole, since a component no longer links when
//! a record gains a field or a variant a case.

use millrace_tests::repository;

use super::{Facts, lost};
use crate::released::read;

pub(super) fn facts(wit: &str) -> Facts {
    let code = wit.lines().flat_map(|line| line.split("//").next());
    let code = code.collect::<Vec<_>>().join(" ");
    let (mut facts, mut scope, mut item, mut depth) =
        (Facts::new(), String::new(), String::new(), 0);
    for letter in code.chars() {
        match (letter, depth) {
            ('{', 0) => (scope, depth) = (normalized(&std::mem::take(&mut item)), 1),
            ('}', 1) => (scope, depth) = (String::new(), 0),
            (';', 0 | 1) | ('}', 2) => {
                item.push(letter);
                depth -= i32::from(letter == '}');
                let item = normalized(&std::mem::take(&mut item));
                // A `use` only names types that are declared elsewhere.
                if item != ";" && !item.starts_with("use ") {
                    facts.insert(format!("{scope}: {item}"));
                }
            }
            _ => {
                item.push(letter);
                depth += i32::from(letter == '{');
            }
        }
    }
    facts
}

fn normalized(text: &str) -> String {
    let words: Vec<_> = text.split_whitespace().collect();
    words.join(" ").replace(", }", " }")
}

#[test]
fn planted_changes_are_found_and_additions_are_not() {
    let wit = read(repository(), "tests/release/0.1.0/plugin.wit");
    let lost = |from: &str, to: &str| {
        assert!(wit.contains(from), "{from}");
        lost(&facts(&wit), &facts(&wit.replacen(from, to, 1)))
    };
    let breaks = [
        ("accepted-at-ms: u64", "accepted-at-ms: u32", "record event"),
        ("        same,", "        same, none,", "variant payload"),
        (
            "delete: func(key: string) -> result<_, refusal>;",
            "",
            "interface state: delete",
        ),
        (
            "-> list<result<bool, failure>>",
            "-> list<bool>",
            "world filter: export matches",
        ),
        ("    import state;", "", "world stateful: import state"),
        ("@0.1.0", "@0.2.0", "package"),
    ];
    for (from, to, place) in breaks {
        let lost = lost(from, to);
        assert!(
            lost.len() == 1 && lost[0].contains(place),
            "{from}: {lost:?}"
        );
    }
    assert!(lost("interface log {", "interface log { flush: func(); // new").is_empty());
    assert!(
        lost(
            "world filter {",
            "world other { import log; } world filter {"
        )
        .is_empty()
    );
}
