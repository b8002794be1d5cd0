//! Encodes CMQ responses. The status is always 200, because SDKs treat any other as a network
//! error.

use bytes::Bytes;
use http::{HeaderValue, StatusCode};
use millrace_gateway::AdapterResponse;
use serde_json::{Map, Value, json};

use super::call::{Action, Api, Output};
use super::fault::Fault;
use crate::action::response;

/// Encodes the result of the request `id` for its API version.
pub(super) fn encode(
    api: Api,
    action: Option<&'static Action>,
    result: Result<Output, Fault>,
    id: &HeaderValue,
) -> AdapterResponse {
    let problem = result.as_ref().err().map(|fault| fault.problem.clone());
    let id = id.to_str().unwrap_or_default();
    let (media_type, body) = match api {
        Api::V2 => ("application/json; charset=utf-8", encode_v2(result, id)),
        // Tencent's SDK for Python looks for an error only if the type has no parameters.
        Api::Cmq | Api::Tdmq => ("application/json", encode_v3(result, id)),
    };
    let action = action.map(|action| action.name);
    response(action, problem, StatusCode::OK, media_type, body)
}

fn encode_v2(result: Result<Output, Fault>, id: &str) -> Bytes {
    match result {
        Ok(mut output) => {
            let head = format!("{{\"code\":0,\"message\":\"\",\"requestId\":{}", json!(id));
            // Merge the output's members into the object that `head` opens: replace its `{` with a
            // comma, or remove the `{` if it has no members.
            if output.text == b"{}" {
                output.text.remove(0);
            } else {
                output.text[0] = b',';
            }
            output.with_prefix(&head)
        }
        Err(fault) => {
            let code = fault.kind.code;
            let message = fault.message();
            let mut document = json!({ "code": code, "message": message, "requestId": id });
            if !fault.failed.is_empty() {
                document["errorList"] = json!(fault.failed);
            }
            document.to_string().into()
        }
    }
}

fn encode_v3(result: Result<Output, Fault>, id: &str) -> Bytes {
    let mut document = match result {
        Ok(output) => {
            let members = serde_json::from_slice(&output.text);
            capitalize(members.expect("outputs are JSON"))
        }
        Err(fault) => json!({ "Error": { "Code": fault.kind.name, "Message": fault.text() } }),
    };
    document["RequestId"] = id.into();
    json!({ "Response": document }).to_string().into()
}

/// Capitalizes the first letter of every member name, recursively.
fn capitalize(value: Value) -> Value {
    match value {
        Value::Array(items) => items.into_iter().map(capitalize).collect(),
        Value::Object(members) => {
            let members = members.into_iter().map(|(mut name, value)| {
                if let Some(first) = name.get_mut(..1) {
                    first.make_ascii_uppercase();
                }
                (name, capitalize(value))
            });
            Value::Object(members.collect::<Map<_, _>>())
        }
        value => value,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cmq::fault::Kind;

    fn text(body: &Bytes) -> &str {
        std::str::from_utf8(body).expect("text")
    }

    #[test]
    fn version_2_puts_members_beside_the_code() {
        let id = "r\"1";
        let empty = encode_v2(Ok(Output::empty()), id);
        assert_eq!(
            text(&empty),
            r#"{"code":0,"message":"","requestId":"r\"1"}"#
        );
        let one = encode_v2(Ok(Output::new(&json!({ "msgId": "7" }))), "1");
        assert_eq!(
            text(&one),
            r#"{"code":0,"message":"","requestId":"1","msgId":"7"}"#
        );
        let fault = encode_v2(Err(Fault::new(&Kind::NO_MESSAGE, "")), "1");
        let expected = r#"{"code":7000,"message":"(10200)no message","requestId":"1"}"#;
        assert_eq!(text(&fault), expected);
    }

    #[test]
    fn version_3_capitalizes_names() {
        let shape = json!({"totalCount": 1, "queueSet": [{"queueId": "q", "tags": []}]});
        let document = encode_v3(Ok(Output::new(&shape)), "1");
        let document: Value = serde_json::from_slice(&document).expect("JSON");
        let expected = json!({"Response": {
            "TotalCount": 1, "QueueSet": [{"QueueId": "q", "Tags": []}], "RequestId": "1"}});
        assert_eq!(document, expected);
        let fault = encode_v3(Err(Fault::new(&Kind::TOPICS, "")), "1");
        assert!(
            text(&fault).contains(r#""Code":"LimitExceeded""#),
            "{fault:?}"
        );
    }
}
