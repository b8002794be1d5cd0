//! Validates CMQ messages, and converts them to events.

use millrace_model::event::{Attribute, is_extension};
use millrace_model::limit;
use millrace_service::Incoming;

use super::call::Call;
use super::fault::{Fault, Kind};
use crate::aws::message;

/// The maximum number of messages of a batch, sent, received or deleted.
pub(super) const BATCH_MAX: usize = 16;

/// The maximum number of tags of a message, and of the filter of a subscription.
pub(super) const TAGS_MAX: usize = 5;

/// The longest tag, in characters.
const TAG_CHARACTERS_MAX: usize = 16;

/// The longest routing key, and longest binding key, in bytes; and how many dots it may have.
const KEY_BYTES_MAX: usize = 64;
const DOTS_MAX: usize = 15;

/// Returns the body of a single-message request, as a batch of one.
pub(super) fn single_body(call: &Call) -> Result<Vec<&str>, Fault> {
    let parameters = &call.parameters;
    let body = parameters.text("msgBody");
    let body = body.or_else(|| parameters.text("msgContent"));
    let body = body.ok_or_else(|| Fault::new(&Kind::BODY_EMPTY, "send at least 1 byte"))?;
    Ok(vec![body])
}

/// Returns the bodies of a batch request.
pub(super) fn batch_bodies(call: &Call) -> Result<Vec<&str>, Fault> {
    let bodies = call.parameters.list("msgBody")?;
    check_batch(call, "msgBody", bodies.len())?;
    if bodies.iter().any(|body| body.is_empty()) {
        let advice = "send at least 1 byte in each message";
        return Err(Fault::new(&Kind::BODY_EMPTY, advice));
    }
    let max = limit::EVENT_BYTES_MAX;
    let bytes = bodies.iter().map(|body| body.len()).sum::<usize>();
    if bytes > max {
        let advice = format!("{bytes} bytes in one request: send several requests");
        return Err(Fault::new(&Kind::TOTAL, advice));
    }
    Ok(bodies)
}

/// Checks the number of items in the list parameter `name`.
pub(super) fn check_batch(call: &Call, name: &str, count: usize) -> Result<(), Fault> {
    match count {
        0 => {
            let advice = format!("add {name}.1");
            Err(call.parameters.fault(name, &Kind::REQUIRED, advice))
        }
        1..=BATCH_MAX => Ok(()),
        _ => {
            let advice = format!("at most {BATCH_MAX} in one request, got {count}");
            Err(call.parameters.fault(name, &Kind::BATCH, advice))
        }
    }
}

/// The queue or topic that messages are sent to.
pub(super) struct Destination {
    /// The `source` of the events.
    pub(super) source: String,
    pub(super) bytes_max: usize,
}

/// Checks the size of a message body, and converts it to an event with a new id.
pub(super) fn incoming(
    call: &Call,
    destination: &Destination,
    extensions: &[(&str, String)],
    body: &str,
) -> Result<Incoming, Fault> {
    let bytes = body.len();
    let bytes_max = destination.bytes_max;
    if bytes > bytes_max {
        let advice = format!("the message has {bytes} bytes; the limit is {bytes_max}");
        return Err(Fault::new(&Kind::SIZE, advice));
    }

    // Some clients store ids as signed 64-bit integers.
    let id = (call.context().entropy().number() >> 1).to_string();
    let now = call.now();
    let source = destination.source.clone();
    let body = body.to_owned();
    let mut event = message::build_event(call.context().format(), id, source, now, body);

    let user = call.user().map(|name| ("authid", name));
    let extensions = extensions.iter().cloned().chain(user);
    event.extensions = extensions
        .map(|(name, value)| (name.to_owned(), Attribute::Text(value)))
        .collect();
    // Only the body counts towards the size limit.
    Ok(Incoming::with_size(event, bytes))
}

/// Checks the tags of a message or of a filter.
pub(super) fn check_tags(
    call: &Call,
    name: &str,
    tags: &[&str],
    too_many: &'static Kind,
) -> Result<(), Fault> {
    if tags.len() > TAGS_MAX {
        let advice = format!("at most {TAGS_MAX}, got {}", tags.len());
        return Err(Fault::new(too_many, advice));
    }

    let is_tag = |tag: &str| {
        (1..=TAG_CHARACTERS_MAX).contains(&tag.chars().count())
            && !tag.contains(',')
            && tag.trim() == tag
            && is_extension("tags", tag)
    };
    match tags.iter().find(|tag| !is_tag(tag)) {
        None => Ok(()),
        Some(tag) => {
            let advice = format!(
                "a tag must have 1 to {TAG_CHARACTERS_MAX} characters, with no commas, control \
                 characters, or leading or trailing spaces; got {tag:?}"
            );
            Err(call.parameters.fault(name, &Kind::RANGE, advice))
        }
    }
}

/// Checks a routing key, or a binding key.
pub(super) fn check_key(call: &Call, name: &str, key: &str) -> Result<(), Fault> {
    if key.matches('.').count() > DOTS_MAX {
        let words_max = DOTS_MAX + 1;
        let advice = format!("a key may have at most {words_max} dot-separated words");
        return Err(Fault::new(&Kind::DOTS, advice));
    }
    if (1..=KEY_BYTES_MAX).contains(&key.len()) && is_extension("routingkey", key) {
        return Ok(());
    }
    let advice = format!("a key must have 1 to {KEY_BYTES_MAX} bytes and no control characters");
    Err(call.parameters.fault(name, &Kind::RANGE, advice))
}
