//! `millrace subscription pause` and `resume`: stop and restart a subscription.

use anyhow::Result;
use serde_json::Value;

use super::Name;
use crate::input::values::Subscription;
use crate::messaging::parked;
use crate::resource::{Collection, Fields};

pub(super) async fn set(
    subscriptions: &mut Collection,
    subscription: &Name,
    is_paused: bool,
) -> Result<()> {
    let Name { topic, name } = subscription;
    subscriptions.endpoint = subscriptions.topic_endpoint(topic);
    let changes = |_: &Value| Ok(Fields::default().with("paused", Some(is_paused)));
    let changed = subscriptions.change(name, changes, &[]).await?;
    let state = if is_paused { "paused" } else { "resumed" };
    let sentence = format!("subscription {name} {state}");
    subscriptions.out.done(&sentence, &changed)?;
    if !is_paused {
        let on = Subscription::new(topic.clone(), name.clone());
        parked::note_remaining(&mut subscriptions.client, &on).await;
    }
    Ok(())
}
