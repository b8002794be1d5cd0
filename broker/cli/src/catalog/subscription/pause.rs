//! `millrace subscription pause` and `resume`.

use anyhow::Result;
use serde_json::Value;

use super::Name;
use crate::input::values::Subscription;
use crate::messaging::parked;
use crate::resource::{Collection, Fields};

pub(super) async fn set(all: &mut Collection, which: &Name, is_paused: bool) -> Result<()> {
    let Name { topic, name } = which;
    all.endpoint = all.of_topic(topic);
    let changes = |_: &Value| Ok(Fields::default().with("paused", Some(is_paused)));
    let changed = all.change(name, changes, &[]).await?;
    let state = if is_paused { "paused" } else { "resumed" };
    let sentence = format!("subscription {name} {state}");
    all.out.done(&sentence, &changed)?;
    if !is_paused {
        let on = Subscription::new(topic.clone(), name.clone());
        parked::note_remaining(&mut all.client, &on).await;
    }
    Ok(())
}
