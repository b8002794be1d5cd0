//! The `webhook-id` of a request: the same for the same messages, and different for all others.

use millrace_model::base::digest::Digester;
use millrace_model::ports::LeasedEvent;

/// The id of a request that carries one message in a format other than `batch`.
pub(crate) fn of_message(message: &LeasedEvent) -> String {
    let queue = message.lease.receipt.queue;
    let sequence = message.lease.receipt.sequence;
    match message.lease.stamp.id(queue, sequence, &message.event) {
        Some(id) => format!("msg_{queue}_{:032x}_{sequence}", u128::from_be_bytes(id)),
        None => format!("msg_{queue}_{sequence}"),
    }
}

/// The id of a request in the format `batch`, which covers all its messages in their order.
pub(crate) fn of_batch(messages: &[LeasedEvent]) -> String {
    let mut digester = Digester::default();
    for message in messages {
        // The id of a message without a stamp can repeat.
        let is_unique = !message.lease.stamp.is_none();
        let event: &[u8] = if is_unique { &[] } else { &message.event };
        digester.row(of_message(message).as_bytes(), event);
    }
    format!("batch_{}", &digester.finish().to_string()[..32])
}
