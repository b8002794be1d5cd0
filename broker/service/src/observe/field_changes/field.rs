//! A field of an event, and the type of its value.

use std::fmt;
use std::sync::Arc;

use millrace_model::Event;
use millrace_model::problem::excerpt;
use serde_json::Value;

/// Something that a rule reads.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::observe) enum Field {
    Attribute(Arc<str>),
    /// The names from the root of the data, joined by dots. Arrays are looked through.
    Data(Arc<str>),
}

/// The type of a field in one event. `null` counts as missing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::observe) enum ValueType {
    #[default]
    Missing,
    Boolean,
    Number,
    Text,
    Array,
    Object,
}

impl ValueType {
    pub(super) const ALL: [Self; 6] = [
        Self::Missing,
        Self::Boolean,
        Self::Number,
        Self::Text,
        Self::Array,
        Self::Object,
    ];

    fn of(value: &Value) -> Self {
        match value {
            Value::Null => Self::Missing,
            Value::Bool(_) => Self::Boolean,
            Value::Number(_) => Self::Number,
            Value::String(_) => Self::Text,
            Value::Array(_) => Self::Array,
            Value::Object(_) => Self::Object,
        }
    }
}

impl fmt::Display for ValueType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Missing => "missing",
            Self::Boolean => "a boolean",
            Self::Number => "a number",
            Self::Text => "a string",
            Self::Array => "an array",
            Self::Object => "an object",
        })
    }
}

impl Field {
    /// Returns `None` below an empty array, which says nothing about its items.
    pub(super) fn type_in(&self, event: &Event, data: &Value) -> Option<ValueType> {
        match self {
            Self::Attribute(name) if event.attribute(name).is_some() => Some(ValueType::Text),
            Self::Attribute(_) => Some(ValueType::Missing),
            Self::Data(path) => type_at(data, path),
        }
    }
}

impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Attribute(name) => write!(f, "attribute {:?}", excerpt(&**name)),
            Self::Data(path) => write!(f, "field {:?}", excerpt(&**path)),
        }
    }
}

/// The first item of an array stands for all. A name can contain dots, as in a filter.
fn type_at(value: &Value, path: &str) -> Option<ValueType> {
    let members = match value {
        Value::Array(items) => return type_at(items.first()?, path),
        Value::Object(members) => members,
        _ => return Some(ValueType::Missing),
    };
    if let Some(member) = members.get(path) {
        return Some(ValueType::of(member));
    }

    for (dot, _) in path.match_indices('.') {
        if let Some(member) = members.get(&path[..dot]) {
            return type_at(member, &path[dot + 1..]);
        }
    }
    Some(ValueType::Missing)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_field_is_found_through_objects_arrays_and_dotted_names() {
        let data = json!({"a": {"b": 1, "n": null}, "c.d": "x", "items": [{"p": []}], "none": []});
        for (path, expected) in [
            ("a", Some(ValueType::Object)),
            ("a.b", Some(ValueType::Number)),
            ("a.n", Some(ValueType::Missing)),
            ("a.b.c", Some(ValueType::Missing)),
            ("c.d", Some(ValueType::Text)),
            ("items.p", Some(ValueType::Array)),
            ("none.p", None),
        ] {
            assert_eq!(type_at(&data, path), expected, "{path}");
        }
    }
}
