//! Compares two configurations field by field, and formats the differences.

mod hunks;

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde_json::{Value, json};

use super::fields::{Fields, VERSION};
use super::listing::TOPICS;
use crate::client::jq_version;
use crate::input::stages;
use crate::output::one_line;

/// The placeholder for the version of a `jq:` that names none. A plan chooses the real one.
pub(super) const JQ_DEFAULT: &str = "@default";

/// Values up to this length are printed on the same line as their field.
const SHORT_CHARS_MAX: usize = 30;

/// Longer JSON is spread over several lines.
const JSON_LINE_BYTES_MAX: usize = 100;

/// A field that differs. The value is `None` on a side that lacks the field.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct Difference {
    /// The path to the field, with dots.
    pub(super) field: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) before: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) after: Option<Value>,
}

/// Compares two configurations, without their trials.
pub(super) fn between(kind: &str, before: &Fields, after: &Fields) -> Vec<Difference> {
    let names = BTreeSet::from_iter(before.values.keys().chain(after.values.keys()));
    let compare_field =
        |name: &String| in_field(kind, name, before.values.get(name), after.values.get(name));
    names.into_iter().flat_map(compare_field).collect()
}

/// Compares the old and the new value of one of the [`Fields`].
pub(super) fn in_field(
    kind: &str,
    field: &str,
    before: Option<&Value>,
    after: Option<&Value>,
) -> Vec<Difference> {
    let (before, after) = (
        shown_fields(kind, field, before, after),
        shown_fields(kind, field, after, before),
    );

    let mut differences = Vec::new();
    for name in BTreeSet::from_iter(before.keys().chain(after.keys())) {
        compare(name, before.get(name), after.get(name), &mut differences);
    }
    differences
}

/// Returns the fields that a difference shows for one of the [`Fields`]. A version has several.
fn shown_fields(
    kind: &str,
    field: &str,
    value: Option<&Value>,
    other_side: Option<&Value>,
) -> BTreeMap<String, Value> {
    match value {
        Some(version) if field == VERSION => {
            let other_stages = other_side.map_or(&[][..], stages::listed_in);
            to_short_fields(kind, version, &|stage| {
                !jq_version::is_implied(stage) || differs_only_in_version(stage, other_stages)
            })
        }
        Some(value) => BTreeMap::from([(field.to_owned(), value.clone())]),
        None => BTreeMap::new(),
    }
}

/// Returns whether one of `other_stages` is the same rule with another version of its plugin.
fn differs_only_in_version(stage: &Value, other_stages: &[Value]) -> bool {
    other_stages.iter().any(|other| {
        let is_same_rule =
            other["config"] == stage["config"] && other["lookups"] == stage["lookups"];
        is_same_rule && other["version"] != stage["version"]
    })
}

/// Adds the differences at `path` to the list. Two objects are compared member by member.
fn compare(
    path: &str,
    before: Option<&Value>,
    after: Option<&Value>,
    differences: &mut Vec<Difference>,
) {
    match (before, after) {
        _ if before == after => {}
        (Some(Value::Object(before)), Some(Value::Object(after))) => {
            for name in BTreeSet::from_iter(before.keys().chain(after.keys())) {
                let path = format!("{path}.{name}");
                compare(&path, before.get(name), after.get(name), differences);
            }
        }
        _ => differences.push(Difference {
            field: path.to_owned(),
            before: before.cloned(),
            after: after.cloned(),
        }),
    }
}

/// Converts a version (the filter, plugin stages and destinations of a subscription) to the short
/// fields of a project file, such as `jq` and `destinations`. `names_version` selects the stages
/// that get a `jq_version`.
pub(super) fn to_short_fields(
    kind: &str,
    version: &Value,
    names_version: &dyn Fn(&Value) -> bool,
) -> BTreeMap<String, Value> {
    let stages = stages::listed_in(version).iter();
    let stages = Vec::from_iter(stages.map(|stage| short_stage(stage, names_version)));
    let mut fields = BTreeMap::new();
    let mut add = |name: &str, value: &Value| {
        if !value.is_null() {
            fields.insert(name.to_owned(), value.clone());
        }
    };

    match &stages[..] {
        [] => {}
        [only] if kind == TOPICS && only.get("jq").is_some() => add("admission", only),
        _ if kind == TOPICS => add("admission", &stages.into()),
        [only] if only.get("jq").is_some() => {
            for name in ["jq", "jq_version", "lookups"] {
                add(name, &only[name]);
            }
        }
        [only] => add("plugin", only),
        _ => add("plugins", &stages.into()),
    }

    add("filter", &version["filter"]);
    match version["to"]["destinations"].as_object() {
        Some(destinations) => {
            let short = |to: &Value| to.get("queue").unwrap_or(to).clone();
            let entries = destinations.iter().map(|(name, to)| (name, short(to)));
            add("destinations", &entries.collect());
        }
        None => add("to", &version["to"]),
    }
    fields
}

/// Builds the stage that a project file writes as `jq: EXPRESSION`.
pub(super) fn jq_stage(expression: &str) -> Value {
    let config = stages::jq_config(expression.trim_end());
    json!({"name": stages::JQ, "version": JQ_DEFAULT, "config": config})
}

/// Writes a stage of jq with `jq`, and with `jq_version` if `names_version` selects it.
fn short_stage(stage: &Value, names_version: &dyn Fn(&Value) -> bool) -> Value {
    let Some(expression) = stage["config"]["expression"].as_str() else {
        return stage.clone();
    };
    let mut short = json!({ "jq": expression });
    let mut long = jq_stage(expression);

    if let Some(pins) = stage.get("lookups") {
        short["lookups"] = pins.clone();
        long["lookups"] = pins.clone();
    }
    if jq_version::is_interchangeable(stage) {
        long["version"] = stage["version"].clone();
        if names_version(stage) {
            short["jq_version"] = stage["version"].clone();
        }
    }
    if *stage == long { short } else { stage.clone() }
}

impl Difference {
    /// Formats the difference as a diff. Old lines begin with `-`, and new ones with `+`.
    pub(super) fn lines(&self) -> Vec<String> {
        let field = one_line(&self.field);
        let before = text_lines(self.before.as_ref());
        let after = text_lines(self.after.as_ref());

        // A difference of single lines needs no heading.
        let is_short = |line: &String| line.chars().count() <= SHORT_CHARS_MAX;
        match (&before[..], &after[..]) {
            ([], [only]) => return vec![format!("+ {field}: {only}")],
            ([only], []) => return vec![format!("- {field}: {only}")],
            ([old], [new]) if old != new && is_short(old) && is_short(new) => {
                return vec![format!("{field}: {old} -> {new}")];
            }
            _ => {}
        }

        // Values of different types can have the same text.
        let [before, after] = if before == after {
            [&self.before, &self.after].map(|side| vec![one_line(&json!(side).to_string())])
        } else {
            [before, after]
        };

        let mut lines = vec![format!("{field}:")];
        lines.extend(hunks::lines(&before, &after));
        lines
    }
}

/// Splits a value into lines for a diff. Text keeps its lines, a pipeline gets lines for each
/// stage, a stage is shown by name, and anything else as JSON.
fn text_lines(value: Option<&Value>) -> Vec<String> {
    match value {
        None => Vec::new(),
        Some(Value::String(text)) if !text.is_empty() => text.split('\n').map(one_line).collect(),
        Some(Value::Array(items)) if items.first().is_some_and(is_stage) => items
            .iter()
            .flat_map(|item| text_lines(Some(item)))
            .collect(),
        Some(stage) if let Some(lines) = jq_lines(stage) => lines,
        Some(stage) if let Some(lines) = stage_lines(stage) => lines,
        Some(other) => json_lines(other),
    }
}

fn is_stage(value: &Value) -> bool {
    value["jq"].is_string() || (value["name"].is_string() && value["version"].is_string())
}

/// Formats JSON on one line if it is short. A long list gets a line for each short item.
fn json_lines(value: &Value) -> Vec<String> {
    let compact = value.to_string();
    if compact.len() <= JSON_LINE_BYTES_MAX {
        return vec![one_line(&compact)];
    }
    let Value::Array(items) = value else {
        return format!("{value:#}").lines().map(one_line).collect();
    };

    let mut lines = vec!["[".to_owned()];
    lines.extend(
        items
            .iter()
            .flat_map(json_lines)
            .map(|line| format!("  {line}")),
    );
    lines.push("]".to_owned());
    lines
}

/// Formats the short form of a jq stage.
fn jq_lines(stage: &Value) -> Option<Vec<String>> {
    let mut rest = stage.as_object()?.clone();
    let expression = rest.remove("jq").filter(Value::is_string)?;

    let mut lines = Vec::new();
    for line in text_lines(Some(&expression)) {
        let prefix = if lines.is_empty() { "jq: " } else { "    " };
        lines.push(format!("{prefix}{line}"));
    }
    if let Some(version) = rest.remove("jq_version") {
        lines.push(one_line(&format!("  jq_version: {}", version.as_str()?)));
    }
    lines.extend(rest.remove("lookups").as_ref().map(pins_line));
    rest.is_empty().then_some(lines)
}

fn pins_line(pins: &Value) -> String {
    one_line(&format!("  lookups: {pins}"))
}

/// Formats a stage as `NAME@VERSION`, followed by its configuration if it has one.
fn stage_lines(stage: &Value) -> Option<Vec<String>> {
    let mut rest = stage.as_object()?.clone();
    let name = rest.remove("name")?;
    let version = rest.remove("version")?;
    let label = one_line(&format!("{}@{}", name.as_str()?, version.as_str()?));
    let config = rest.remove("config").filter(|config| *config != json!({}));

    let mut lines = config.as_ref().map(json_lines).unwrap_or_default();
    match lines.first_mut() {
        Some(first) => *first = format!("{label} {first}"),
        None => lines.push(label),
    }
    lines.extend(rest.remove("lookups").as_ref().map(pins_line));
    rest.is_empty().then_some(lines)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(kind: &str, before: &Value, after: &Value) -> String {
        let [before, after] = [before, after].map(|it| Fields::from_config(kind, it));
        let differences = between(kind, &before, &after);
        Vec::from_iter(differences.iter().flat_map(Difference::lines)).join("\n")
    }

    #[test]
    fn nested_fields_and_pauses_are_named() {
        let before =
            json!({"push": {"url": "a", "paused": true}, "ttl_seconds": 5, "labels": {"a": "1"}});
        let after =
            json!({"push": {"url": "b", "paused": false}, "max_bytes": 9, "labels": {"a": "1"}});
        let expected = "+ max_bytes: 9\npush.url: a -> b\n- push.paused: true\n- ttl_seconds: 5";
        assert_eq!(lines("queues", &before, &after), expected);
    }

    #[test]
    fn a_removed_stage_stands_out_from_the_rest_of_its_pipeline() {
        let pipeline =
            |all: &[&str]| json!({ "plugins": Vec::from_iter(all.iter().map(|it| jq_stage(it))) });
        let before = pipeline(&[".a", "del(.card)", ".b"]);
        let after = pipeline(&[".a", ".b"]);
        let expected = "plugins:\n    jq: .a\n  - jq: del(.card)\n    jq: .b";
        assert_eq!(lines("subscriptions", &before, &after), expected);
        let redacting = json!({"admission": {"plugin": jq_stage("del(.card)")}});
        let expected = "- admission: jq: del(.card)";
        assert_eq!(lines("topics", &redacting, &json!({})), expected);
    }

    #[test]
    fn only_the_surroundings_of_distant_changes_are_shown() {
        let pipeline = |removed: &[u32]| {
            let ids = Vec::from_iter((0..3_000).filter(|id| !removed.contains(id)));
            let table = json!({"name": "table", "version": "1", "config": {"ids": ids}});
            json!({ "plugins": [table, jq_stage(".")] })
        };

        let text = lines("subscriptions", &pipeline(&[]), &pipeline(&[500, 2_500]));
        let removed = Vec::from_iter(text.lines().filter_map(|line| line.strip_prefix("  -")));
        assert_eq!(removed, ["     500,", "     2500,"]);
        assert_eq!(text.lines().count(), 18, "{text}");
        assert!(text.contains("  … 499 unchanged lines\n"), "{text}");
    }

    #[test]
    fn a_list_of_objects_keeps_its_brackets() {
        let before = json!({"data": ["t1"]});
        let after = json!({"data": [{"prefix": "t1"}]});
        let expected = r#"data: ["t1"] -> [{"prefix":"t1"}]"#;
        assert_eq!(lines("schedules", &before, &after), expected);
    }

    #[test]
    fn a_change_of_type_is_visible() {
        let [before, after] = [json!({"data": 1}), json!({"data": "1"})];
        let expected = "data:\n  - 1\n  + \"1\"";
        assert_eq!(lines("schedules", &before, &after), expected);
    }
}
