//! Answers of the query protocol in JSON, for clients that accept JSON and speak the protocol by
//! hand.

use millrace_model::document;
use serde_json::{Map, Value, json};

/// Maps of SQS that are lists of pairs here, and what the first of a pair is called.
const PAIRS: [(&str, &str); 2] = [("Attributes", "Name"), ("Tags", "Key")];

/// The answer of `action` with the JSON text of its shape.
pub(crate) fn answer(action: &str, shape: &[u8], request: &str) -> Vec<u8> {
    let shape = document::object(shape).unwrap_or_default();
    let shape = shape.into_iter().map(|(name, value)| {
        let value = listed(&name, value);
        (name, value)
    });
    let mut result: Map<_, _> = shape.collect();
    if action == "ReceiveMessage" {
        // The name that SQS uses here. `Messages` stays for clients of release 0.1.0.
        let messages = result.get("Messages").and_then(Value::as_array);
        let messages = messages.map(|all| all.iter().map(message).collect::<Value>());
        result.insert("messages".to_owned(), messages.unwrap_or_default());
    }
    let answer = json!({
        format!("{action}Result"): result,
        "ResponseMetadata": { "RequestId": request },
    });
    json!({ format!("{action}Response"): answer })
        .to_string()
        .into()
}

fn message(message: &Value) -> Value {
    let members = message.as_object().into_iter().flatten();
    let members = members.map(|(name, value)| (name.clone(), listed(name, value.clone())));
    Value::Object(members.collect())
}

fn listed(name: &str, value: Value) -> Value {
    let pair = PAIRS.iter().find(|(own, _)| *own == name);
    match (pair, value) {
        (Some((_, key)), Value::Object(members)) => {
            let pairs = members.into_iter();
            let pairs = pairs.map(|(name, value)| json!({ *key: name, "Value": value }));
            pairs.collect()
        }
        (_, value) => value,
    }
}

/// A refusal.
pub(crate) fn refusal((code, message): (&str, &str), is_senders: bool, request: &str) -> Vec<u8> {
    let whose = if is_senders { "Sender" } else { "Receiver" };
    let error = json!({ "Type": whose, "Code": code, "Message": message });
    json!({ "Error": error, "RequestId": request })
        .to_string()
        .into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_have_the_names_of_xml() {
        let shape = br#"{"Attributes":{"DelaySeconds":"0"}}"#;
        let text = answer("GetQueueAttributes", shape, "7");
        let expected = json!({"GetQueueAttributesResponse": {
            "GetQueueAttributesResult": {"Attributes": [{"Name": "DelaySeconds", "Value": "0"}]},
            "ResponseMetadata": {"RequestId": "7"}}});
        let answered: Value = serde_json::from_slice(&text).expect("JSON");
        assert_eq!(answered, expected);
    }
}
