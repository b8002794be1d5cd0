//! Parses the member `responses` of a test, which stands in for the endpoints of replies.

use serde_json::Value;

use super::references::Directory;
use crate::config::project::yaml::{Content, Entry, Invalid, Node};

const FORM: &str = "a response has `body`, `status` or both, as in {body: {risk: 1}} or \
                    {status: 204}";

/// The canned responses of one queue.
#[derive(Clone, Debug)]
pub(in crate::config::project) enum Responses {
    /// Every request gets this one.
    Always(Response),
    /// There is one for each request, in order.
    Listed(Vec<Response>),
}

#[derive(Clone, Debug)]
pub(in crate::config::project) struct Response {
    pub(in crate::config::project) status: u16,
    /// JSON, or empty.
    pub(in crate::config::project) body: String,
}

/// Reads the responses of a queue, which has the setting `push`.
pub(super) fn read(
    queue: &Entry,
    push: &Value,
    directory: &Directory,
) -> Result<Responses, Invalid> {
    if !push["reply"].is_object() {
        let message = format!("the file has no queue {:?} with `push.reply`", queue.key);
        return Err(queue.at.error(message));
    }

    let read_one = |node| read_response(node, push, directory);
    match &queue.value.content {
        Content::List(items) => {
            let responses: Result<_, _> = items.iter().map(read_one).collect();
            responses.map(Responses::Listed)
        }
        _ => read_one(&queue.value).map(Responses::Always),
    }
}

fn read_response(node: &Node, push: &Value, directory: &Directory) -> Result<Response, Invalid> {
    let members = match directory.value("", node)? {
        Value::Object(members) if !members.is_empty() => members,
        _ => return Err(node.error(FORM)),
    };
    if let Some(unknown) = members
        .keys()
        .find(|key| *key != "body" && *key != "status")
    {
        return Err(node.error(format!("unknown key {unknown:?}; {FORM}")));
    }

    // Any other status would be retried, with real delays.
    let status = members.get("status").cloned().unwrap_or(200.into());
    let rejections = push["reject_statuses"].as_array();
    let is_rejection = rejections.is_some_and(|statuses| statuses.contains(&status));
    let status = match status.as_u64().map(u16::try_from) {
        Some(Ok(status)) if is_rejection || (200..300).contains(&status) => status,
        _ => {
            let message = "`status` must be 200 to 299, or one of the push's `reject_statuses`";
            return Err(node.error(message));
        }
    };

    let body = members
        .get("body")
        .map(Value::to_string)
        .unwrap_or_default();
    if status == 204 && !body.is_empty() {
        return Err(node.error("a response with the status 204 has no `body`"));
    }
    Ok(Response { status, body })
}
