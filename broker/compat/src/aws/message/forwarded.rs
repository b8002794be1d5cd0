//! Lets a consumer send on what it has received.
//!
//! Events from other APIs need not follow the rules of SQS: they can have more than ten attributes,
//! empty values or any characters. Such a message is delivered with the attribute `ce_id`, which
//! exempts it from those rules when it is sent again. All other messages are checked as in SQS.

use millrace_model::Event;
use millrace_model::event::message::TRACE;

use super::{Attribute, Attributes, is_xml};

/// The maximum number of attributes of a message in SQS.
pub(crate) const SQS_ATTRIBUTES_MAX: usize = 10;

const MARK: &str = "ce_id";

/// The most bytes of added attributes that do not count towards the size of a message.
const ADDED_BYTES_MAX: usize = 2_048;

/// Returns whether the broker adds attributes of this name on delivery.
fn is_added(name: &str) -> bool {
    name.starts_with("ce_") || TRACE.contains(&name)
}

/// Counts the attributes, except those that the broker adds on delivery.
pub(crate) fn own_count(attributes: &Attributes) -> usize {
    attributes.keys().filter(|name| !is_added(name)).count()
}

/// Returns the size of the added attributes, up to [`ADDED_BYTES_MAX`].
pub(crate) fn added_bytes(attributes: &Attributes) -> usize {
    let added = attributes.iter().filter(|(name, _)| is_added(name));
    let bytes: usize = added.map(|(name, attribute)| attribute.size(name)).sum();
    bytes.min(ADDED_BYTES_MAX)
}

pub(crate) fn is_marked(attributes: &Attributes) -> bool {
    attributes.contains_key(MARK)
}

/// Marks a message for delivery if a send would refuse it otherwise.
pub(crate) fn mark_if_needed(event: &Event, body: &str, attributes: &mut Attributes) {
    if is_marked(attributes) {
        return;
    }
    let breaks_rules = own_count(attributes) > SQS_ATTRIBUTES_MAX
        || attributes.values().any(Attribute::has_unusual_text)
        || body.is_empty()
        || !is_xml(body);
    if breaks_rules {
        attributes.insert(MARK.to_owned(), Attribute::text(&event.id));
    }
}
