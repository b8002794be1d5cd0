//! Encodes query protocol responses as JSON, for clients that send `Accept: application/json`.

use millrace_model::document;
use serde_json::{Map, Value, json};

use super::fault::Fault;

/// SQS maps that are encoded as lists of pairs, each with the field name of a pair's key.
const PAIRS: [(&str, &str); 2] = [("Attributes", "Name"), ("Tags", "Key")];

/// Encodes the response to `action` from the JSON text of its shape.
pub(crate) fn encode_response(action: &str, shape: &[u8], request_id: &str) -> Vec<u8> {
    let shape = document::object(shape).unwrap_or_default();
    let shape = shape.into_iter().map(|(name, value)| {
        let value = map_to_pairs(&name, value);
        (name, value)
    });
    let mut result: Map<_, _> = shape.collect();

    if action == "ReceiveMessage" {
        // The name that SQS uses here. `Messages` stays for clients of release 0.1.0.
        let messages = result.get("Messages").and_then(Value::as_array);
        let messages =
            messages.map(|messages| messages.iter().map(encode_message).collect::<Value>());
        result.insert("messages".to_owned(), messages.unwrap_or_default());
    }

    let response = json!({
        format!("{action}Result"): result,
        "ResponseMetadata": { "RequestId": request_id },
    });
    json!({ format!("{action}Response"): response })
        .to_string()
        .into()
}

fn encode_message(message: &Value) -> Value {
    let members = message.as_object().into_iter().flatten();
    let members = members.map(|(name, value)| (name.clone(), map_to_pairs(name, value.clone())));
    Value::Object(members.collect())
}

fn map_to_pairs(name: &str, value: Value) -> Value {
    let pair = PAIRS.iter().find(|(map_name, _)| *map_name == name);
    match (pair, value) {
        (Some((_, key)), Value::Object(members)) => {
            let pairs = members.into_iter();
            let pairs = pairs.map(|(name, value)| json!({ *key: name, "Value": value }));
            pairs.collect()
        }
        (_, value) => value,
    }
}

pub(crate) fn encode_error(fault: &Fault, request_id: &str) -> Vec<u8> {
    let code = fault.kind.code;
    let message = fault.query_message();
    let error = json!({ "Type": fault.party(), "Code": code, "Message": message });
    json!({ "Error": error, "RequestId": request_id })
        .to_string()
        .into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_use_the_xml_names() {
        let shape = br#"{"Attributes":{"DelaySeconds":"0"}}"#;
        let text = encode_response("GetQueueAttributes", shape, "7");
        let expected = json!({"GetQueueAttributesResponse": {
            "GetQueueAttributesResult": {"Attributes": [{"Name": "DelaySeconds", "Value": "0"}]},
            "ResponseMetadata": {"RequestId": "7"}}});
        let actual: Value = serde_json::from_slice(&text).expect("JSON");
        assert_eq!(actual, expected);
    }
}
