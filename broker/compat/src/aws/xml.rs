//! Answers of the query protocol: the shapes of JSON, written as XML.

use millrace_model::document;
use serde_json::Value;

/// Members of answers of SQS that are lists or maps, and the element of each of their items.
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

/// Prefixes of the actions of SQS whose answer has a result element even when the result is empty.
const QUESTIONS: [&str; 3] = ["Get", "List", "Receive"];

/// Members of answers of SNS that are maps.
const MAPS: [&str; 1] = ["Attributes"];

/// How a service writes lists and maps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lists {
    /// Each item stands alone, in an element with a name of its own: SQS.
    Flat,
    /// The items stand in one element, each as `member`, or as `entry` of a map: SNS.
    Wrapped,
}

/// The answer of `action` with the JSON text of its shape.
pub(crate) fn answer(
    (space, lists): (&str, Lists),
    action: &str,
    shape: &[u8],
    request: &str,
) -> Vec<u8> {
    let shape = document::object(shape).unwrap_or_default();
    let mut text = format!("<?xml version=\"1.0\"?><{action}Response xmlns=\"{space}\">");
    // Clients of SNS look for a result even where it is empty.
    if !shape.is_empty() || lists == Lists::Wrapped {
        open(&mut text, &format!("{action}Result"));
        for (name, value) in &shape {
            match lists {
                Lists::Flat => member(&mut text, action, name, value),
                Lists::Wrapped => wrapped(&mut text, name, value),
            }
        }
        close(&mut text, &format!("{action}Result"));
    } else if QUESTIONS.iter().any(|it| action.starts_with(it)) {
        text.extend(["<", action, "Result/>"]);
    }
    text.push_str("<ResponseMetadata>");
    element(&mut text, "RequestId", request);
    text.push_str("</ResponseMetadata>");
    close(&mut text, &format!("{action}Response"));
    text.into_bytes()
}

/// A refusal.
pub(crate) fn refusal(
    (space, lists): (&str, Lists),
    (code, message): (&str, &str),
    is_senders: bool,
    request: &str,
) -> Vec<u8> {
    let mut text = format!("<?xml version=\"1.0\"?><ErrorResponse xmlns=\"{space}\"><Error>");
    let kind = if is_senders { "Sender" } else { "Receiver" };
    element(&mut text, "Type", kind);
    element(&mut text, "Code", code);
    element(&mut text, "Message", message);
    if lists == Lists::Flat {
        text.push_str("<Detail/>");
    }
    close(&mut text, "Error");
    element(&mut text, "RequestId", request);
    text.push_str("</ErrorResponse>");
    text.into_bytes()
}

fn member(text: &mut String, action: &str, name: &str, value: &Value) {
    let item = ITEMS.iter().find(|(own, _)| *own == name);
    let item = match name {
        "Successful" => format!("{action}ResultEntry"),
        _ => item.map_or(name, |(_, item)| *item).to_owned(),
    };
    match value {
        Value::Null => {}
        Value::Array(items) => items
            .iter()
            .for_each(|value| member(text, action, &item, value)),
        Value::Object(members) if item != name => {
            let key = if name == "Tags" { "Key" } else { "Name" };
            for (name, value) in members {
                open(text, &item);
                element(text, key, name);
                member(text, action, "Value", value);
                close(text, &item);
            }
        }
        Value::Object(members) => {
            open(text, name);
            for (name, value) in members {
                member(text, action, name, value);
            }
            close(text, name);
        }
        Value::String(value) => element(text, name, value),
        value => element(text, name, &value.to_string()),
    }
}

fn wrapped(text: &mut String, name: &str, value: &Value) {
    match value {
        Value::Null => {}
        Value::String(value) => element(text, name, value),
        Value::Bool(_) | Value::Number(_) => element(text, name, &value.to_string()),
        Value::Array(items) => {
            open(text, name);
            items.iter().for_each(|item| wrapped(text, "member", item));
            close(text, name);
        }
        Value::Object(members) => {
            open(text, name);
            for (key, value) in members {
                if !MAPS.contains(&name) {
                    wrapped(text, key, value);
                    continue;
                }
                open(text, "entry");
                element(text, "key", key);
                wrapped(text, "value", value);
                close(text, "entry");
            }
            close(text, name);
        }
    }
}

/// The character itself, or U+FFFD for one that XML 1.0 cannot hold, not even escaped.
pub(crate) fn allowed(letter: char) -> char {
    match letter {
        '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'.. => letter,
        _ => char::REPLACEMENT_CHARACTER,
    }
}

/// An element with a text.
pub(crate) fn element(text: &mut String, name: &str, value: &str) {
    open(text, name);
    for letter in value.chars() {
        match letter {
            '&' => text.push_str("&amp;"),
            '<' => text.push_str("&lt;"),
            '>' => text.push_str("&gt;"),
            '"' => text.push_str("&quot;"),
            // XML parsers turn an unescaped carriage return into a line feed.
            '\r' => text.push_str("&#xD;"),
            letter => text.push(allowed(letter)),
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

    fn result(action: &str, shape: &Value) -> String {
        written(Lists::Flat, action, shape)
    }

    fn written(lists: Lists, action: &str, shape: &Value) -> String {
        let text = answer(("urn:x", lists), action, shape.to_string().as_bytes(), "7");
        let text = String::from_utf8(text).expect("XML is text");
        let (_, rest) = text.split_once("Result>").expect("a result");
        rest.split_once(&format!("</{action}Result>"))
            .expect("its end")
            .0
            .to_owned()
    }

    #[test]
    fn lists_and_maps_have_elements_of_their_own() {
        assert_eq!(
            result(
                "ListQueues",
                &json!({"QueueUrls": ["http://a/1", "http://b?c&d"]})
            ),
            "<QueueUrl>http://a/1</QueueUrl><QueueUrl>http://b?c&amp;d</QueueUrl>"
        );
        let empty = answer(("urn:x", Lists::Flat), "ReceiveMessage", b"{}", "7");
        let empty = String::from_utf8(empty).expect("XML is text");
        assert!(empty.contains("<ReceiveMessageResult/>"), "{empty}");
        assert_eq!(
            result(
                "GetQueueAttributes",
                &json!({"Attributes": {"DelaySeconds": "0"}})
            ),
            "<Attribute><Name>DelaySeconds</Name><Value>0</Value></Attribute>"
        );
        let attribute = json!({"n": {"DataType": "String", "StringValue": "<\r"}});
        let message = json!({"Messages": [{"Body": "b", "MessageAttributes": attribute}]});
        assert_eq!(
            result("ReceiveMessage", &message),
            "<Message><Body>b</Body><MessageAttribute><Name>n</Name><Value><DataType>String\
             </DataType><StringValue>&lt;&#xD;</StringValue></Value></MessageAttribute></Message>"
        );
        assert_eq!(
            result(
                "SendMessageBatch",
                &json!({"Successful": [{"Id": "a"}], "Failed": []})
            ),
            "<SendMessageBatchResultEntry><Id>a</Id></SendMessageBatchResultEntry>"
        );
    }
    #[test]
    fn lists_of_sns_have_members_and_maps_have_entries() {
        let shape = json!({"Tags": [{"Key": "a", "Value": "b"}], "Attributes": {"Owner": "1"}});
        assert_eq!(
            written(Lists::Wrapped, "X", &shape),
            "<Attributes><entry><key>Owner</key><value>1</value></entry></Attributes>\
             <Tags><member><Key>a</Key><Value>b</Value></member></Tags>"
        );
        assert_eq!(written(Lists::Wrapped, "X", &json!({})), "");
        assert_eq!(
            written(Lists::Wrapped, "X", &json!({"Failed": []})),
            "<Failed></Failed>"
        );
    }
}
