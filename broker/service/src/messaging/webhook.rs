//! Deliveries of incoming webhooks, whose signature is their only credential.

use std::sync::Arc;

use millrace_model::catalog::{Catalog, Topic};

use super::event::key_of;
use crate::{Incoming, Messaging, Options, Permit, Published, ServiceError};

impl Messaging<'_> {
    /// Looks up a topic with its current secrets. The caller is unauthenticated, and must not learn
    /// whether the topic exists before its signature is verified.
    ///
    /// # Errors
    /// An availability error.
    pub async fn topic_for_webhook(self, name: &str) -> Result<Option<Arc<Topic>>, ServiceError> {
        // A secret that was added or removed through another node counts at once.
        self.auth().renew_lease().await?;

        let full_catalog = self.context.full_catalog();
        let catalog = self.context.log().catalog();
        let account = full_catalog.account(self.context.account());
        if account.is_some_and(|account| account.disabled) {
            return Ok(None);
        }
        Ok(catalog
            .topics
            .get(name)
            .map(|route| Arc::clone(&route.topic)))
    }

    /// Publishes a verified delivery, unless the topic's window has one with its id. The bodies are
    /// not compared, since senders update counters in a redelivery. `other_ids` are those that an
    /// earlier attempt may have got, such as before a rotation of the secrets.
    ///
    /// # Errors
    /// As [`Self::publish`].
    pub async fn publish_webhook(
        self,
        topic: &Arc<Topic>,
        delivery: Incoming,
        other_ids: &[String],
        permit: &mut Permit,
    ) -> Result<Published, ServiceError> {
        for id in other_ids {
            let key = key_of("webhook", id.as_bytes());
            if let Some(earlier) = Box::pin(self.find_earlier_single(topic, key, id)).await? {
                return Ok(earlier);
            }
        }

        let options = Options {
            deduplication: Some(key_of("webhook", delivery.event.id.as_bytes())),
            ..Options::default()
        };
        self.publish(topic, vec![Ok(delivery)], options, false, permit)
            .await
    }

    /// Records for the owner of a topic with a webhook why a delivery was refused, at any step.
    pub fn record_webhook_refusal(self, name: &str, cause: &str) {
        let catalog = self.context.log().catalog();
        if let Some(topic) = webhook_topic(&catalog, name) {
            let refusals = self.state.reports.own_webhook_refusals();
            refusals.record(topic.id, cause, self.context.clock().now());
        }
    }

    /// Counts a delivery that was refused before it could be published, if the topic has a webhook.
    pub fn note_webhook_refused(self, name: &str, code: &str) {
        let catalog = self.context.log().catalog();
        let Some(topic) = webhook_topic(&catalog, name) else {
            return;
        };

        self.context.router().note_refused(topic.id, 1);
        self.state.metrics.refused(code, 1);
        let name = topic.name.full(self.context.account());
        let count = self.state.metrics.webhook_refused(name.as_str(), code);

        // Deliveries are unauthenticated, so log with exponential backoff.
        if count.is_power_of_two() {
            tracing::warn!(topic = %name, code, count, "a webhook delivery was refused");
        }
    }
}

/// Returns the topic with this name, if it has a webhook.
fn webhook_topic<'c>(catalog: &'c Catalog, name: &str) -> Option<&'c Topic> {
    let topic = &*catalog.topics.get(name)?.topic;
    topic.settings.config.webhook.is_some().then_some(topic)
}
