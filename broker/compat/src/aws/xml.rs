//! Encodes query protocol responses as XML, from their JSON shapes.

use millrace_model::document;
use serde_json::Value;

use super::fault::Fault;

/// The lists and maps in SQS responses, each with the element name of its items.
const ITEMS: [(&str, &str); 9] = [
    ("Attributes", "Attribute"),
    ("Failed", "BatchResultErrorEntry"),
    ("MessageAttributes", "MessageAttribute"),
    ("Messages", "Message"),
    ("QueueUrls", "QueueUrl"),
    ("Results", "ListMessageMoveTasksResultEntry"),
    ("Successful", "SuccessfulEntry"),
    ("Tags", "Tag"),
    ("queueUrls", "QueueUrl"),
];

/// SQS actions with these prefixes have a result element even if the result is empty.
const READ_PREFIXES: [&str; 3] = ["Get", "List", "Receive"];

/// The members of SNS responses that are maps.
const MAPS: [&str; 1] = ["Attributes"];

/// How a service encodes lists and maps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lists {
    /// SQS: the items are sibling elements without a wrapper.
    Flat,
    /// SNS: one element wraps the items, which are named `member`, or `entry` in a map.
    Wrapped,
}

/// The XML conventions of a service.
#[derive(Clone, Copy)]
pub(crate) struct Style {
    pub(crate) namespace: &'static str,
    pub(crate) lists: Lists,
}

/// Encodes the response to `action` from the JSON text of its shape.
pub(crate) fn encode_response(
    style: Style,
    action: &str,
    shape: &[u8],
    request_id: &str,
) -> Vec<u8> {
    let Style { namespace, lists } = style;
    let shape = document::object(shape).unwrap_or_default();
    let mut text = format!("<?xml version=\"1.0\"?><{action}Response xmlns=\"{namespace}\">");

    // SNS clients expect a result element even if it is empty.
    if !shape.is_empty() || lists == Lists::Wrapped {
        open(&mut text, &format!("{action}Result"));
        for (name, value) in &shape {
            match lists {
                Lists::Flat => write_flat(&mut text, action, name, value),
                Lists::Wrapped => write_wrapped(&mut text, name, value),
            }
        }
        close(&mut text, &format!("{action}Result"));
    } else if READ_PREFIXES
        .iter()
        .any(|prefix| action.starts_with(prefix))
    {
        text.extend(["<", action, "Result/>"]);
    }

    text.push_str("<ResponseMetadata>");
    element(&mut text, "RequestId", request_id);
    text.push_str("</ResponseMetadata>");
    close(&mut text, &format!("{action}Response"));
    text.into_bytes()
}

pub(crate) fn encode_error(style: Style, fault: &Fault, request_id: &str) -> Vec<u8> {
    let Style { namespace, lists } = style;
    let mut text = format!("<?xml version=\"1.0\"?><ErrorResponse xmlns=\"{namespace}\"><Error>");
    element(&mut text, "Type", fault.party());
    element(&mut text, "Code", fault.kind.code);
    element(&mut text, "Message", fault.query_message());
    if lists == Lists::Flat {
        text.push_str("<Detail/>");
    }
    close(&mut text, "Error");
    element(&mut text, "RequestId", request_id);
    text.push_str("</ErrorResponse>");
    text.into_bytes()
}

/// Appends the member `name` in the style of [`Lists::Flat`].
fn write_flat(text: &mut String, action: &str, name: &str, value: &Value) {
    let item = ITEMS.iter().find(|(collection, _)| *collection == name);
    let item = match name {
        "Successful" => format!("{action}ResultEntry"),
        _ => item.map_or(name, |(_, item)| *item).to_owned(),
    };

    match value {
        Value::Null => {}
        Value::Array(items) => {
            for value in items {
                write_flat(text, action, &item, value);
            }
        }
        // Only a map has an item name of its own. Any other object is a structure.
        Value::Object(members) if item != name => {
            let key = if name == "Tags" { "Key" } else { "Name" };
            for (name, value) in members {
                open(text, &item);
                element(text, key, name);
                write_flat(text, action, "Value", value);
                close(text, &item);
            }
        }
        Value::Object(members) => {
            open(text, name);
            for (name, value) in members {
                write_flat(text, action, name, value);
            }
            close(text, name);
        }
        Value::String(value) => element(text, name, value),
        value => element(text, name, &value.to_string()),
    }
}

/// Appends the member `name` in the style of [`Lists::Wrapped`].
fn write_wrapped(text: &mut String, name: &str, value: &Value) {
    match value {
        Value::Null => {}
        Value::String(value) => element(text, name, value),
        Value::Bool(_) | Value::Number(_) => element(text, name, &value.to_string()),
        Value::Array(items) => {
            open(text, name);
            for item in items {
                write_wrapped(text, "member", item);
            }
            close(text, name);
        }
        Value::Object(members) => {
            open(text, name);
            for (key, value) in members {
                if !MAPS.contains(&name) {
                    write_wrapped(text, key, value);
                    continue;
                }
                open(text, "entry");
                element(text, "key", key);
                write_wrapped(text, "value", value);
                close(text, "entry");
            }
            close(text, name);
        }
    }
}

/// Replaces a character that XML 1.0 cannot represent, even escaped, with U+FFFD.
pub(crate) fn sanitize(character: char) -> char {
    match character {
        '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'.. => character,
        _ => char::REPLACEMENT_CHARACTER,
    }
}

/// Appends an element with escaped text.
fn element(text: &mut String, name: &str, value: &str) {
    open(text, name);
    for character in value.chars() {
        match character {
            '&' => text.push_str("&amp;"),
            '<' => text.push_str("&lt;"),
            '>' => text.push_str("&gt;"),
            '"' => text.push_str("&quot;"),
            // XML parsers turn an unescaped carriage return into a line feed.
            '\r' => text.push_str("&#xD;"),
            character => text.push(sanitize(character)),
        }
    }
    close(text, name);
}

fn open(text: &mut String, name: &str) {
    text.extend(["<", name, ">"]);
}

fn close(text: &mut String, name: &str) {
    text.extend(["</", name, ">"]);
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn style(lists: Lists) -> Style {
        Style {
            namespace: "urn:x",
            lists,
        }
    }

    fn result_xml(lists: Lists, action: &str, shape: &Value) -> String {
        let text = encode_response(style(lists), action, shape.to_string().as_bytes(), "7");
        let text = String::from_utf8(text).expect("XML is text");
        let (_, rest) = text.split_once("Result>").expect("a result");
        let end_tag = format!("</{action}Result>");
        rest.split_once(&end_tag).expect("its end").0.to_owned()
    }

    #[test]
    fn lists_and_maps_have_elements_of_their_own() {
        let result = |action, shape| result_xml(Lists::Flat, action, &shape);
        let urls = json!({"QueueUrls": ["http://a/1", "http://b?c&d"]});
        assert_eq!(
            result("ListQueues", urls),
            "<QueueUrl>http://a/1</QueueUrl><QueueUrl>http://b?c&amp;d</QueueUrl>"
        );
        let empty = encode_response(style(Lists::Flat), "ReceiveMessage", b"{}", "7");
        let empty = String::from_utf8(empty).expect("XML is text");
        assert!(empty.contains("<ReceiveMessageResult/>"), "{empty}");
        let attributes = json!({"Attributes": {"DelaySeconds": "0"}});
        assert_eq!(
            result("GetQueueAttributes", attributes),
            "<Attribute><Name>DelaySeconds</Name><Value>0</Value></Attribute>"
        );
        let attribute = json!({"n": {"DataType": "String", "StringValue": "<\r"}});
        let message = json!({"Messages": [{"Body": "b", "MessageAttributes": attribute}]});
        assert_eq!(
            result("ReceiveMessage", message),
            "<Message><Body>b</Body><MessageAttribute><Name>n</Name><Value><DataType>String\
             </DataType><StringValue>&lt;&#xD;</StringValue></Value></MessageAttribute></Message>"
        );
        let batch = json!({"Successful": [{"Id": "a"}], "Failed": []});
        assert_eq!(
            result("SendMessageBatch", batch),
            "<SendMessageBatchResultEntry><Id>a</Id></SendMessageBatchResultEntry>"
        );
    }

    #[test]
    fn lists_of_sns_have_members_and_maps_have_entries() {
        let shape = json!({"Tags": [{"Key": "a", "Value": "b"}], "Attributes": {"Owner": "1"}});
        assert_eq!(
            result_xml(Lists::Wrapped, "X", &shape),
            "<Attributes><entry><key>Owner</key><value>1</value></entry></Attributes>\
             <Tags><member><Key>a</Key><Value>b</Value></member></Tags>"
        );
        assert_eq!(result_xml(Lists::Wrapped, "X", &json!({})), "");
        assert_eq!(
            result_xml(Lists::Wrapped, "X", &json!({"Failed": []})),
            "<Failed></Failed>"
        );
    }
}
