//! `subscription create --create-missing`: creates the topics and queues that a subscription names.

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use super::{Collection, Fields};
use crate::client::Endpoint;

/// Creates `topic` and the destinations in `fields` with default settings, unless they exist.
pub(super) async fn create(
    collection: &mut Collection,
    topic: &str,
    fields: &Fields,
) -> Result<()> {
    // Without a destination the subscription is refused, so nothing is created for it.
    let Some(to) = fields.0.get("to") else {
        return Ok(());
    };
    let named_destinations = to["destinations"].as_object().into_iter().flatten();
    let targets = named_destinations.map(|(_, target)| target).chain([to]);
    let destinations = targets.filter_map(destination);

    for (noun, name) in [("topic", topic)].into_iter().chain(destinations) {
        let endpoint = Endpoint::of(["v1", &format!("{noun}s"), name]);
        let created = collection.client.create(endpoint, &json!({})).await;
        let created = created.with_context(|| format!("cannot create {noun} {name}"))?;
        // JSON output is one document: the subscription.
        if created.is_some() && !collection.out.is_json() {
            let sentence = format!("{noun} {name} created");
            collection.out.done(&sentence, &Value::Null)?;
        }
    }
    Ok(())
}

/// Returns the kind and name of a destination, unless it belongs to another account.
fn destination(to: &Value) -> Option<(&'static str, &str)> {
    let name_of = |noun: &'static str| Some((noun, to[noun].as_str()?));
    let destination = name_of("queue").or_else(|| name_of("topic"));
    destination.filter(|(_, name)| !name.contains(':'))
}
