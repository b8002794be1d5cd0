//! The forms of answers. Their status is always 200: SDKs take any other one for a broken network.

use bytes::Bytes;
use http::{HeaderValue, StatusCode};
use millrace_gateway::AdapterResponse;
use serde_json::{Map, Value, json};

use super::call::{Action, Api, Output};
use super::fault::Fault;
use crate::action::response;

/// Answers the request of this id.
pub(super) fn write(
    api: Api,
    action: Option<&'static Action>,
    done: Result<Output, Fault>,
    id: &HeaderValue,
) -> AdapterResponse {
    let problem = done.as_ref().err().map(|fault| fault.problem.clone());
    let id = id.to_str().unwrap_or_default();
    let (media_type, body) = match api {
        Api::Old => ("application/json; charset=utf-8", old(done, id)),
        // Tencent's SDK for Python looks for an error only if the type has no parameters.
        Api::Cmq | Api::Tdmq => ("application/json", new(done, id)),
    };
    let action = action.map(|action| action.name);
    response(action, problem, StatusCode::OK, media_type, body)
}

fn old(done: Result<Output, Fault>, id: &str) -> Bytes {
    match done {
        Ok(mut output) => {
            let head = format!("{{\"code\":0,\"message\":\"\",\"requestId\":{}", json!(id));
            // The members follow in the same object.
            match output.text.as_slice() {
                b"{}" => output.text.remove(0),
                _ => std::mem::replace(&mut output.text[0], b','),
            };
            output.within(&head, "")
        }
        Err(fault) => {
            let (code, message) = (fault.kind.code, fault.message());
            let mut told = json!({ "code": code, "message": message, "requestId": id });
            if !fault.failed.is_empty() {
                told["errorList"] = json!(fault.failed);
            }
            told.to_string().into()
        }
    }
}

fn new(done: Result<Output, Fault>, id: &str) -> Bytes {
    let mut told = match done {
        Ok(output) => {
            let members = serde_json::from_slice(&output.text);
            capital(members.expect("answers are JSON"))
        }
        Err(fault) => json!({ "Error": { "Code": fault.kind.name, "Message": fault.text() } }),
    };
    told["RequestId"] = id.into();
    json!({ "Response": told }).to_string().into()
}

/// The same with capital letters in front of all names.
fn capital(value: Value) -> Value {
    match value {
        Value::Array(items) => items.into_iter().map(capital).collect(),
        Value::Object(members) => {
            let members = members.into_iter().map(|(mut name, value)| {
                if let Some(first) = name.get_mut(..1) {
                    first.make_ascii_uppercase();
                }
                (name, capital(value))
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
    fn members_stand_beside_the_code() {
        let id = "r\"1";
        let nothing = old(Ok(Output::nothing()), id);
        assert_eq!(
            text(&nothing),
            r#"{"code":0,"message":"","requestId":"r\"1"}"#
        );
        let one = old(Ok(Output::of(&json!({ "msgId": "7" }))), "1");
        assert_eq!(
            text(&one),
            r#"{"code":0,"message":"","requestId":"1","msgId":"7"}"#
        );
        let fault = old(Err(Fault::new(&Kind::NO_MESSAGE, "")), "1");
        let expected = r#"{"code":7000,"message":"(10200)no message","requestId":"1"}"#;
        assert_eq!(text(&fault), expected);
    }

    #[test]
    fn the_newer_api_has_capital_letters() {
        let shape = json!({"totalCount": 1, "queueSet": [{"queueId": "q", "tags": []}]});
        let told = new(Ok(Output::of(&shape)), "1");
        let told: Value = serde_json::from_slice(&told).expect("JSON");
        let expected = json!({"Response": {
            "TotalCount": 1, "QueueSet": [{"QueueId": "q", "Tags": []}], "RequestId": "1"}});
        assert_eq!(told, expected);
        let fault = new(Err(Fault::new(&Kind::TOPICS, "")), "1");
        assert!(
            text(&fault).contains(r#""Code":"LimitExceeded""#),
            "{fault:?}"
        );
    }
}
