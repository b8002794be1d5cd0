//! The versions of jq that a stage can get when it names none.
//!
//! Since 1.1.0, an expression has the same results in every later version. These versions are
//! *interchangeable*, so a command or a file that names none is satisfied by any of them.

use std::sync::LazyLock;

use serde_json::Value;

use super::shipped::{self, JQ, JQ_INTERCHANGEABLE, JQ_WITH_LOOKUPS, numbers};

/// The functions whose first argument names a lookup.
const LOOKUP_FUNCTIONS: [&str; 3] = ["lookup", "lookup_floor", "hmac"];

/// Returns the interchangeable versions that this binary ships.
pub(crate) fn interchangeable() -> &'static [String] {
    static VERSIONS: LazyLock<Vec<String>> = LazyLock::new(|| {
        let mut versions = shipped::versions(JQ);
        versions.retain(|version| numbers(version) >= numbers(JQ_INTERCHANGEABLE));
        versions
    });
    &VERSIONS
}

/// Returns whether a stage runs one of the [`interchangeable`] versions.
pub(crate) fn is_interchangeable(stage: &Value) -> bool {
    let mut versions = interchangeable().iter();
    stage["name"] == JQ && versions.any(|version| stage["version"] == *version)
}

/// Returns whether a stage can have got its version by default. Without lookups, 1.2.0 is only
/// selected by name.
pub(crate) fn is_implied(stage: &Value) -> bool {
    is_interchangeable(stage) && (stage["version"] != JQ_WITH_LOOKUPS || has_lookups(stage))
}

/// Returns whether an edit on the command line keeps a stage's version, because a user chose it.
pub(crate) fn is_kept_by_edits(stage: &Value) -> bool {
    let is_upload_with_pins = has_lookups(stage) && !is_interchangeable(stage);
    is_upload_with_pins || (is_interchangeable(stage) && !is_implied(stage))
}

/// Returns whether a stage runs a shipped version from before lookups.
pub(crate) fn lacks_lookups(stage: &Value) -> bool {
    stage["name"] == JQ && (stage["version"] == "1.0.0" || stage["version"] == JQ_INTERCHANGEABLE)
}

/// Returns the version for a stage with a new expression, given the cluster's `newest`.
///
/// An expression that reads a lookup without pinning one gets a version from before
/// lookups. That refuses it at once, where a later one would fail on each event.
pub(crate) fn for_expression(newest: &str, config: &Value, has_pins: bool) -> String {
    let lacks_pins = !has_pins && !named_lookups(config).is_empty();
    if lacks_pins && numbers(newest) > numbers(JQ_INTERCHANGEABLE) {
        return JQ_INTERCHANGEABLE.to_owned();
    }
    shipped::for_new_stage(newest, has_pins)
}

/// Returns the lookups that the expression in a stage's configuration names with a literal.
pub(crate) fn named_lookups(config: &Value) -> Vec<&str> {
    let expression = config["expression"].as_str().unwrap_or_default();
    let mut names = Vec::new();
    for function in LOOKUP_FUNCTIONS {
        if expression.contains(&format!("def {function}")) {
            continue;
        }
        let call = format!("{function}(");
        let calls = expression.match_indices(&call);
        names.extend(calls.filter_map(|(at, _)| first_literal(&expression[at + call.len()..])));
    }
    names
}

/// Returns the first of a call's arguments, if it is a plain string.
fn first_literal(arguments: &str) -> Option<&str> {
    let (text, rest) = arguments.trim_start().strip_prefix('"')?.split_once('"')?;
    rest.trim_start().starts_with(';').then_some(text)
}

fn has_lookups(stage: &Value) -> bool {
    stage["lookups"]
        .as_object()
        .is_some_and(|pins| !pins.is_empty())
}
