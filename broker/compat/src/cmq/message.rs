//! Messages of CMQ as events, and back.

use millrace_model::event::{Attribute, is_extension};
use millrace_model::limit;
use millrace_service::Incoming;

use super::call::Call;
use super::fault::{Fault, Kind};
use crate::aws::message;

/// Most messages of a batch, sent, received or deleted.
pub(super) const BATCH_MAX: usize = 16;

/// Most tags of a message, and of the filter of a subscription.
pub(super) const TAGS_MAX: usize = 5;

/// Longest tag, in characters.
const TAG_CHARACTERS_MAX: usize = 16;

/// Longest routing key, and longest binding key, in bytes; and how many dots it may have.
const KEY_BYTES_MAX: usize = 64;
const DOTS_MAX: usize = 15;

/// The message of a request.
///
/// # Errors
/// 10120.
pub(super) fn one(call: &Call) -> Result<Vec<&str>, Fault> {
    let given = &call.parameters;
    let body = given.text("msgBody").or_else(|| given.text("msgContent"));
    let body = body.ok_or_else(|| Fault::new(&Kind::BODY_EMPTY, "send at least 1 byte"))?;
    Ok(vec![body])
}

/// The messages of a batch.
///
/// # Errors
/// 10390, 10370, 10120, or 10300.
pub(super) fn several(call: &Call) -> Result<Vec<&str>, Fault> {
    let bodies = call.parameters.list("msgBody")?;
    check_batch(call, "msgBody", bodies.len())?;
    if bodies.iter().any(|body| body.is_empty()) {
        return Err(Fault::new(
            &Kind::BODY_EMPTY,
            "send at least 1 byte in each message",
        ));
    }
    let most = limit::EVENT_BYTES_MAX;
    let bytes = bodies.iter().map(|body| body.len()).sum::<usize>();
    if bytes > most {
        let advice = format!("{bytes} bytes in one request: send several requests");
        return Err(Fault::new(&Kind::TOTAL, advice));
    }
    Ok(bodies)
}

/// Checks how many items a batch has.
///
/// # Errors
/// 10390, or 10370.
pub(super) fn check_batch(call: &Call, name: &str, count: usize) -> Result<(), Fault> {
    match count {
        0 => Err(call
            .parameters
            .fault(name, &Kind::LACKED, format!("add {name}.1"))),
        1..=BATCH_MAX => Ok(()),
        _ => {
            let advice = format!("at most {BATCH_MAX} in one request, got {count}");
            Err(call.parameters.fault(name, &Kind::BATCH, advice))
        }
    }
}

/// A message on its way to `place`, with an id of its own.
///
/// # Errors
/// 10230, if it is larger than `bytes_max`.
pub(super) fn incoming(
    call: &Call,
    (place, bytes_max): (&str, usize),
    marks: &[(&str, String)],
    body: &str,
) -> Result<Incoming, Fault> {
    let bytes = body.len();
    if bytes > bytes_max {
        let advice = format!("the message has {bytes} bytes; the limit is {bytes_max}");
        return Err(Fault::new(&Kind::SIZE, advice));
    }
    // Clients keep ids as numbers, some of them in 64 bits with a sign.
    let id = (call.context().entropy().number() >> 1).to_string();
    let now = call.now();
    let (source, body) = (place.to_owned(), body.to_owned());
    let mut event = message::event(call.context().format(), id, source, now, body);
    let user = call.user().map(|name| ("authid", name));
    let marks = marks.iter().cloned().chain(user);
    event.extensions = marks
        .map(|(name, value)| (name.to_owned(), Attribute::Text(value)))
        .collect();
    // The body alone counts.
    Ok(Incoming::of_size(event, bytes))
}

/// Checks the tags of a message or of a filter.
///
/// # Errors
/// `too_many` when there are too many tags, or 10350.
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
///
/// # Errors
/// 10350, or 10691.
pub(super) fn check_key(call: &Call, name: &str, key: &str) -> Result<(), Fault> {
    if key.matches('.').count() > DOTS_MAX {
        let advice = format!(
            "a key may have at most {} dot-separated words",
            DOTS_MAX + 1
        );
        return Err(Fault::new(&Kind::DOTS, advice));
    }
    if (1..=KEY_BYTES_MAX).contains(&key.len()) && is_extension("routingkey", key) {
        return Ok(());
    }
    let advice = format!("a key must have 1 to {KEY_BYTES_MAX} bytes and no control characters");
    Err(call.parameters.fault(name, &Kind::RANGE, advice))
}
