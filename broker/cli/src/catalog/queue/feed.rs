//! Pushes that feed a topic: a relay publishes each message, and a reply each response.

use serde_json::Value;

use super::endpoint;
use crate::client::Client;
use crate::failure;
use crate::output::count;

/// HTTP settings that the API returns for every push. A relay does not use them.
const REQUEST_DEFAULTS: [&str; 4] = ["url", "format", "max_in_flight", "timeout_seconds"];

/// Returns the topic to which the setting `push` publishes.
pub(crate) fn fed_topic(push: &Value) -> Option<&str> {
    push["topic"].as_str().or(push["reply"]["topic"].as_str())
}

pub(crate) fn is_relay(push: &Value) -> bool {
    push["topic"].is_string()
}

/// Removes the settings without meaning from `push`, if that is a relay.
pub(crate) fn trim_relay(push: &mut Value) {
    if is_relay(push)
        && let Value::Object(settings) = push
    {
        settings.retain(|name, _| !REQUEST_DEFAULTS.contains(&name.as_str()));
    }
}

/// Notes what the push of a queue does with the messages that a repair has `sent`, or would send.
/// `replaces` says whether the repair concerns earlier messages, which the push may have had.
pub(crate) async fn note_repair(client: &mut Client, queue: &str, sent: u64, replaces: bool) {
    // A repair needs no right to read the queue, and the note is not worth an error.
    let config = client.get(endpoint(queue)).await.unwrap_or_default();
    let push = &config["push"];
    let topic = fed_topic(push);

    if sent > 0 && push.is_object() {
        let effect = match topic {
            Some(topic) if is_relay(push) => format!("becomes a new event in topic {topic}"),
            Some(topic) => format!("causes a call to its endpoint, and a reply in topic {topic}"),
            None => "causes a call to its endpoint".to_owned(),
        };
        let messages = count(sent, "message");
        failure::note(&format!(
            "queue {queue} pushes: each message that is sent to it {effect} ({messages})"
        ));
    }
    if replaces && let Some(topic) = topic {
        failure::note(&format!(
            "the events that queue {queue} has already published to topic {topic} are not taken \
             back"
        ));
    }
}
