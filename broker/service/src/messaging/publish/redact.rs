//! Removes the names of resources that the publisher may not `get` from its results.

use millrace_model::Refusal;
use millrace_model::catalog::Topic;
use millrace_model::router::Rejection;

use crate::auth::access::Resource;
use crate::auth::redact::HIDDEN;
use crate::{Messaging, Principal, Published, ServiceError};

impl Messaging<'_> {
    /// Removes the subscriptions that the publisher may not `get` from the explanations. For a
    /// publisher of another account, also hides such queues and subscriptions in errors.
    #[must_use]
    pub fn redact_published(
        self,
        principal: Principal,
        topic: &Topic,
        mut published: Published,
    ) -> Published {
        if !principal.who.is_user() {
            return published;
        }
        for event in &mut published.results {
            event.explained.retain(|subscription| {
                let topic = subscription.topic.as_deref().unwrap_or(topic.name.as_str());
                self.auth()
                    .may_get(principal, Resource::Subscription(topic, &subscription.name))
            });
            if let Err(error) = &mut event.result {
                self.redact_refusal(principal, topic, error);
            }
        }
        published
    }

    /// Hides names in the error of a publisher of another account. Within one account they stay: a
    /// publisher must be able to report what blocks it.
    pub fn redact_refusal(self, principal: Principal, topic: &Topic, error: &mut ServiceError) {
        if !principal.who.is_user() || self.auth().home(principal) == self.context.account() {
            return;
        }
        match error {
            ServiceError::Refused(Refusal::QueueFull(queue)) => {
                let name = self.context.account().short(queue).into_owned();
                if !self.auth().may_get(principal, Resource::Queue(&name)) {
                    HIDDEN.clone_into(queue);
                }
            }
            ServiceError::Rejected(Rejection::ByPlugin { subscription, .. }) => {
                let any_subscription = Resource::Subscription(topic.name.as_str(), "*");
                if !self.auth().may_get(principal, any_subscription) {
                    HIDDEN.clone_into(subscription);
                }
            }
            _ => {}
        }
    }
}
