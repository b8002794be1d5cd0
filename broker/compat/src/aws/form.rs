//! Converts query protocol parameters to the shapes of the JSON protocol.
//!
//! Dots in names express nesting, and numbers express list items. For example,
//! `Attribute.1.Name=DelaySeconds&Attribute.1.Value=5` sets the key `DelaySeconds` in the map
//! `Attributes`. SQS uses singular names for lists and maps, and SNS adds a level named `member` or
//! `entry`.

use std::collections::BTreeMap;

use millrace_model::problem::excerpt;
use percent_encoding::percent_decode;
use serde_json::{Map, Value};

/// The maximum number of parameters of a request: ten messages with ten attributes each have 340.
const PARAMETERS_MAX: usize = 1_000;

/// The maximum number of parts of a name:
/// `SendMessageBatchRequestEntry.1.MessageAttribute.1.Value.StringValue` has six.
const PARTS_MAX: usize = 8;

/// Parameter names in the query protocol, and their equivalents in JSON.
const NAMES: [(&str, &str); 14] = [
    ("ActionName", "Actions"),
    ("Attribute", "Attributes"),
    ("AttributeName", "AttributeNames"),
    ("AWSAccountId", "AWSAccountIds"),
    ("ChangeMessageVisibilityBatchRequestEntry", "Entries"),
    ("DeleteMessageBatchRequestEntry", "Entries"),
    ("MessageAttribute", "MessageAttributes"),
    ("MessageAttributeName", "MessageAttributeNames"),
    ("MessageSystemAttribute", "MessageSystemAttributes"),
    ("MessageSystemAttributeName", "MessageSystemAttributeNames"),
    ("SendMessageBatchRequestEntry", "Entries"),
    ("Tag", "Tags"),
    ("TagKey", "TagKeys"),
    ("tags", "Tags"),
];

/// SQS maps in which a single pair may omit its number, as in `Attribute.Name=DelaySeconds`.
const MAPS: [&str; 4] = [
    "Attribute",
    "MessageAttribute",
    "MessageSystemAttribute",
    "Tag",
];

/// A node in the tree of dotted parameter names.
#[derive(Default)]
struct Node {
    text: Option<String>,
    parts: BTreeMap<String, Node>,
}

/// Parses form-encoded parameters.
pub(crate) fn read(parameters: &[u8]) -> Result<Map<String, Value>, String> {
    // The parser replaces invalid UTF-8 silently, which would change a message.
    if percent_decode(parameters).decode_utf8().is_err() {
        return Err("parameters must be valid UTF-8".to_owned());
    }

    let mut root = Node::default();
    for (count, (name, value)) in form_urlencoded::parse(parameters).enumerate() {
        if count >= PARAMETERS_MAX {
            return Err(format!(
                "a request may have at most {PARAMETERS_MAX} parameters"
            ));
        }
        let parts: Vec<_> = name.split('.').take(PARTS_MAX + 1).collect();
        if parts.len() > PARTS_MAX {
            let name = excerpt(&*name);
            return Err(format!("the parameter {name:?} has too many parts"));
        }

        let mut node = &mut root;
        for part in parts {
            node = node.parts.entry(part.to_owned()).or_default();
        }
        node.text = Some(value.into_owned());
    }

    match root.value() {
        Value::Object(parameters) => Ok(parameters),
        _ => Err("parameter names must not be empty".to_owned()),
    }
}

impl Node {
    /// Converts the subtree to JSON.
    fn value(self) -> Value {
        let Self { text, mut parts } = self;
        if parts.is_empty() {
            return text.into();
        }

        // SNS wraps the items in a level `member` or `entry`, which is skipped.
        if parts.len() == 1
            && let Some(inner) = parts.remove("member").or_else(|| parts.remove("entry"))
        {
            return inner.value();
        }

        // Parts that are all numbered are the items of a list, or the entries of a map.
        let number = |name: &String| name.parse::<u32>().ok();
        if parts.keys().all(|name| number(name).is_some()) {
            let mut items: Vec<_> = parts.into_iter().collect();
            items.sort_by_key(|(name, _)| number(name));
            return list_or_map(items.into_iter().map(|(_, item)| item.value()).collect());
        }

        // Any other node is a structure, whose members get the names of the JSON protocol.
        let mut members = Map::new();
        for (name, part) in parts {
            let has_key = part.parts.contains_key("Name") || part.parts.contains_key("Key");
            let mut value = part.value();
            if has_key && MAPS.contains(&name.as_str()) {
                value = list_or_map(vec![value]);
            }

            let renaming = NAMES.iter().find(|(query, _)| *query == name);
            let name = renaming.map_or(name, |(_, json)| (*json).to_owned());
            // SDKs encode an empty list or map as an empty string.
            let is_empty = value == "" && NAMES.iter().any(|(_, json)| *json == name);
            if !is_empty {
                members.insert(name, value);
            }
        }

        Value::Object(members)
    }
}

/// Returns whether all items are tags, which have a `Key`.
pub(super) fn are_tags(items: &[Value]) -> bool {
    items.iter().all(|item| item.get("Key").is_some())
}

/// Converts numbered items to a map if all are name-value pairs, and otherwise to a list.
fn list_or_map(items: Vec<Value>) -> Value {
    let pair = |item: &Value| {
        let item = item.as_object().filter(|item| item.len() <= 2)?;
        let get = |names: &[&str]| names.iter().find_map(|name| item.get(*name));
        let name = get(&["Name", "Key", "key"])?.as_str()?.to_owned();
        match get(&["Value", "value"]) {
            Some(value) => Some((name, value.clone())),
            // A tag may have no value.
            None if item.len() == 1 => Some((name, "".into())),
            None => None,
        }
    };
    let pairs: Option<Map<_, _>> = items.iter().map(pair).collect();
    // Tags with a repeated key stay a list, so that `list::read` can refuse them.
    let may_be_map = |pairs: &Map<_, _>| pairs.len() == items.len() || !are_tags(&items);
    match pairs {
        Some(pairs) if !items.is_empty() && may_be_map(&pairs) => Value::Object(pairs),
        _ => Value::Array(items),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn value(text: &str) -> Value {
        read(text.as_bytes()).expect("parameters").into()
    }

    #[test]
    fn parameters_of_sqs_have_the_shapes_of_json() {
        assert_eq!(
            value(
                "Action=CreateQueue&QueueName=q&Attribute.1.Name=DelaySeconds&Attribute.1.Value=5\
                 &Tag.1.Key=team&Tag.1.Value=a+b"
            ),
            json!({"Action": "CreateQueue", "QueueName": "q",
                   "Attributes": {"DelaySeconds": "5"}, "Tags": {"team": "a b"}})
        );
        assert_eq!(
            value(
                "SendMessageBatchRequestEntry.2.Id=b&SendMessageBatchRequestEntry.10.Id=c\
                 &SendMessageBatchRequestEntry.1.Id=a\
                 &SendMessageBatchRequestEntry.1.MessageAttribute.1.Name=n\
                 &SendMessageBatchRequestEntry.1.MessageAttribute.1.Value.DataType=String\
                 &SendMessageBatchRequestEntry.1.MessageAttribute.1.Value.StringValue=x\
                 &AttributeName.1=All"
            ),
            json!({"AttributeNames": ["All"], "Entries": [
                {"Id": "a",
                 "MessageAttributes": {"n": {"DataType": "String", "StringValue": "x"}}},
                {"Id": "b"}, {"Id": "c"},
            ]})
        );
        assert_eq!(
            value("Entries=&SendMessageBatchRequestEntry=&QueueUrl="),
            json!({"QueueUrl": ""})
        );
    }

    #[test]
    fn parameters_of_sns_have_the_shapes_of_json() {
        assert_eq!(
            value(
                "Attributes.entry.1.key=DisplayName&Attributes.entry.1.value=Orders\
                 &TagKeys.member.1=a&TagKeys.member.2=b"
            ),
            json!({"Attributes": {"DisplayName": "Orders"}, "TagKeys": ["a", "b"]})
        );
    }

    #[test]
    fn invalid_utf8_is_refused() {
        assert_eq!(
            value("MessageBody=%C3%BC+%EF%BF%BD")["MessageBody"],
            "ü \u{fffd}"
        );
        for invalid in [&b"MessageBody=a%FF"[..], b"MessageBody=a\xff", b"%C3=b"] {
            assert!(read(invalid).is_err(), "{invalid:?}");
        }
    }

    #[test]
    fn too_many_parameters_or_parts_are_refused() {
        assert!(read("a=1&".repeat(PARAMETERS_MAX + 1).as_bytes()).is_err());
        assert!(read("a.b.c.d.e.f.g.h.i=1".as_bytes()).is_err());
    }
}
