//! Detects replays that would deliver values which the current admission removes.

use std::collections::HashSet;

use bytes::Bytes;
use millrace_model::Plan;
use serde_json::Value;

/// Returns whether a message of `plan` has a value of the `stored` event that its `admitted` form
/// lacks. A value that the admission only moves to another field does not count.
pub(super) fn is_delivered(plan: &Plan, stored: &Bytes, admitted: &Bytes) -> bool {
    if stored == admitted || plan.deliveries.is_empty() {
        return false;
    }

    let withheld = &values(stored) - &values(admitted);
    plan.deliveries.iter().any(|delivery| {
        let message = plan.body(delivery.payload).unwrap_or(stored);
        !values(message).is_disjoint(&withheld)
    })
}

/// Collects the strings and numbers of a stored event, in its attributes and its data.
fn values(event: &[u8]) -> HashSet<Value> {
    let mut found = HashSet::new();
    let mut pending = Vec::from_iter(serde_json::from_slice::<Value>(event));
    while let Some(value) = pending.pop() {
        match value {
            Value::Array(items) => pending.extend(items),
            Value::Object(fields) => pending.extend(fields.into_values()),
            Value::String(_) | Value::Number(_) => drop(found.insert(value)),
            Value::Null | Value::Bool(_) => {}
        }
    }
    found
}
