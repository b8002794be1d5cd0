//! Deliveries of incoming webhooks, whose signature is their only credential.

use std::sync::Arc;

use millrace_model::catalog::Topic;

use super::event::key_of;
use crate::{Incoming, Messaging, Options, Permit, Published, ServiceError};

impl Messaging<'_> {
    /// The topic with its current secrets. The caller is unknown, and must not learn whether it
    /// exists before its signature is verified.
    ///
    /// # Errors
    /// An availability error.
    pub async fn topic_for_webhook(self, name: &str) -> Result<Option<Arc<Topic>>, ServiceError> {
        // A secret that was added or removed through another node counts at once.
        self.auth().renew_lease().await?;
        let (all, catalog) = (self.context.full_catalog(), self.context.log().catalog());
        let account = all.account(self.context.account());
        let is_enabled = account.is_none_or(|it| !it.disabled);
        let route = catalog.topics.get(name).filter(|_| is_enabled);
        Ok(route.map(|it| Arc::clone(&it.topic)))
    }

    /// Publishes a verified delivery, unless the topic's window has one with its id. The bodies are
    /// not compared, since senders update counters in a redelivery.
    ///
    /// # Errors
    /// As [`Self::publish`].
    pub async fn publish_webhook(
        self,
        topic: &Arc<Topic>,
        delivery: Incoming,
        permit: &mut Permit,
    ) -> Result<Published, ServiceError> {
        let options = Options {
            deduplication: Some(key_of("webhook", delivery.event.id.as_bytes())),
            ..Options::default()
        };
        self.publish(topic, vec![Ok(delivery)], options, false, permit)
            .await
    }
}
