//! Rewrites the constructs of ECMA-262 patterns that the validator cannot compile.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::keywords::{DATA_KEYWORDS, MAPS};

/// The patterns that were rewritten: the original of each by its new text.
pub(super) type Originals = BTreeMap<String, String>;

/// Rewrites every `pattern` and every name of `patternProperties` in a schema.
pub(super) fn rewrite(schema: &mut Value) -> Originals {
    let mut originals = Originals::new();
    walk(schema, false, &mut originals);
    originals
}

fn walk(schema: &mut Value, is_map: bool, originals: &mut Originals) {
    let members = match schema {
        Value::Object(members) => members,
        Value::Array(items) => {
            return items
                .iter_mut()
                .for_each(|item| walk(item, false, originals));
        }
        _ => return,
    };

    for (name, value) in members {
        let is_one_of = |keywords: &[&str]| !is_map && keywords.contains(&name.as_str());
        if is_one_of(&DATA_KEYWORDS) {
            continue;
        }
        walk(value, is_one_of(&MAPS), originals);
        match value {
            Value::String(source) if is_one_of(&["pattern"]) => {
                *source = recorded(source, originals);
            }
            Value::Object(named) if is_one_of(&["patternProperties"]) => rename(named, originals),
            _ => {}
        }
    }
}

/// Rewrites the patterns that are the names of `patternProperties`.
fn rename(named: &mut Map<String, Value>, originals: &mut Originals) {
    // Two spellings of one pattern become one name, and both subschemas apply.
    let mut renamed: BTreeMap<String, Vec<Value>> = BTreeMap::new();
    for (source, subschema) in std::mem::take(named) {
        let name = recorded(&source, originals);
        renamed.entry(name).or_default().push(subschema);
    }
    for (name, mut subschemas) in renamed {
        let subschema = if subschemas.len() == 1 {
            subschemas.remove(0)
        } else {
            json!({ "allOf": subschemas })
        };
        named.insert(name, subschema);
    }
}

/// Returns the rewritten pattern, and records its original if they differ.
fn recorded(source: &str, originals: &mut Originals) -> String {
    let rewritten = pattern(source);
    if rewritten != source {
        originals.insert(rewritten.clone(), source.to_owned());
    }
    rewritten
}

/// The pattern without `[^]`, `[]`, `[\b]`, `\0` and escaped surrogate pairs.
fn pattern(source: &str) -> String {
    let mut rewritten = String::with_capacity(source.len());
    let mut rest = source;
    let mut in_class = false;
    while let Some(first) = rest.chars().next() {
        if let Some((replacement, after)) = construct(rest, in_class) {
            rewritten.push_str(&replacement);
            rest = after;
            continue;
        }

        match first {
            // Other dialects write `[^]]` for "not a bracket". The validator reads it so, and
            // ECMA-262 forbids the stray bracket.
            ']' if !in_class => return source.to_owned(),
            '[' | ']' => in_class = first == '[',
            _ => {}
        }

        let mut characters = rest.chars();
        let length = if first == '\\' { 2 } else { 1 };
        rewritten.extend(characters.by_ref().take(length));
        rest = characters.as_str();
    }
    rewritten
}

/// The replacement of the construct at the start of `rest`, and the text behind that.
fn construct(rest: &str, in_class: bool) -> Option<(String, &str)> {
    let simple: &[(&str, &str)] = if in_class {
        &[(r"\b", r"\x08")]
    } else {
        &[("[^]", r"[\d\D]"), ("[]", r"[^\d\D]")]
    };
    for (construct, replacement) in simple {
        if let Some(after) = rest.strip_prefix(*construct) {
            return Some(((*replacement).to_owned(), after));
        }
    }

    if let Some(after) = rest.strip_prefix(r"\0") {
        let is_octal = after.starts_with(|next: char| next.is_ascii_digit());
        return (!is_octal).then(|| (r"\x00".to_owned(), after));
    }

    let (high, after) = code_unit(rest).filter(|(unit, _)| (0xd800..0xdc00).contains(unit))?;
    let (low, after) = code_unit(after)?;
    Some((String::from_utf16(&[high, low]).ok()?, after))
}

/// The value of `\uXXXX` at the start of `rest`, and the text behind it.
fn code_unit(rest: &str) -> Option<(u16, &str)> {
    let (digits, after) = rest.strip_prefix(r"\u")?.split_at_checked(4)?;
    Some((u16::from_str_radix(digits, 16).ok()?, after))
}
