//! Catalog reads and updates that several SNS actions share.

use std::sync::Arc;

use millrace_model::catalog::{Subscription, Topic};
use millrace_model::{Name, TopicConfig, base::digest};
use millrace_service::Principal;

use super::fault;
use crate::aws::call::Call;
use crate::aws::fault::Fault;
use crate::caller::ALL;
use crate::precondition::retry_conflicts;

/// Derives a subscription's name from its topic, protocol and consumer, so that concurrent requests
/// for one consumer create only one subscription.
pub(super) fn subscription_name(
    topic: &Topic,
    protocol: &str,
    consumer: &str,
) -> Result<Name, Fault> {
    let text = format!("{}\n{protocol}\n{consumer}", topic.id.0);
    let digest = digest::of(text.as_bytes()).0;
    let bytes = std::array::from_fn(|at| digest[at]);
    let id = uuid::Builder::from_custom_bytes(bytes).into_uuid();
    Name::new(&id.to_string()).map_err(|_| fault::parameter("Endpoint"))
}

/// Returns all subscriptions of a topic. The caller must have authorized access to the topic.
pub(super) async fn subscriptions(
    call: &Call,
    topic: &str,
) -> Result<Vec<Arc<Subscription>>, Fault> {
    let entries = call.catalog().subscriptions(Principal::BROKER, topic, ALL);
    Ok(entries
        .await?
        .into_iter()
        .map(|(_, subscription)| subscription)
        .collect())
}

/// Changes a part of the configuration of a topic, and retries after a concurrent change.
pub(super) async fn edit_topic(
    call: &Call,
    name: &str,
    change: impl Fn(&mut TopicConfig) -> Result<(), Fault>,
) -> Result<(), Fault> {
    retry_conflicts(|| async {
        let topic = call.get::<Topic>(name).await?;
        let mut config = topic.settings.config.clone();
        change(&mut config)?;
        call.update(&*topic, config).await?;
        Ok(())
    })
    .await
}
