//! Authorizes sending to a queue or topic, directly or through a subscription.

use millrace_model::auth::access::{AccessRequest, Action, Kind, Requester, Resource, decide};
use millrace_model::config::subscription::DestinationRef;
use millrace_model::{Name, Refusal, SubscriptionConfig};

use super::{OwnerConsent, Principal};
use crate::{Auth, ServiceError};

impl Auth<'_> {
    /// Authorizes sending to each place that a subscription of `topic` leads to.
    pub(crate) async fn authorize_destinations(
        self,
        principal: Principal,
        topic: &str,
        config: &SubscriptionConfig,
    ) -> Result<(), ServiceError> {
        let destinations = config.all_destinations();
        let dead_letter = config.dead_letter().map(DestinationRef::Queue);
        let destinations: Vec<_> = destinations.chain(dead_letter).collect();
        for destination in destinations {
            self.authorize_delivery(principal, topic, destination)
                .await?;
        }
        Ok(())
    }

    /// Authorizes sending events to a queue or topic.
    ///
    /// # Errors
    /// As [`Self::authorize`].
    pub(crate) async fn authorize_for(
        self,
        principal: Principal,
        to: DestinationRef<'_>,
    ) -> Result<(), ServiceError> {
        let (action, resource) = sending(to);
        self.authorize(principal, action, resource).await
    }

    /// The same for a destination of a subscription of `topic`. The destination's policy may let
    /// the topic in. That replaces a missing allow, but never overrides a deny.
    ///
    /// # Errors
    /// As [`Self::authorize`].
    pub async fn authorize_delivery(
        self,
        principal: Principal,
        topic: &str,
        to: DestinationRef<'_>,
    ) -> Result<(), ServiceError> {
        let (action, resource) = sending(to);
        let access = AccessRequest::new(action, resource).within(self.context.account());
        if access.owner == self.context.account() {
            self.authorize_local(principal, topic, to, access).await?;
        } else {
            let access = principal.context(access);
            self.authorize_foreign(principal, topic, access).await?;
        }
        let access = AccessRequest {
            for_topic: Some((self.context.account(), topic)),
            ..AccessRequest::new(action, resource)
        };
        self.check_access_not_denied(principal, access)
    }

    async fn authorize_local(
        self,
        principal: Principal,
        topic: &str,
        to: DestinationRef<'_>,
        access: AccessRequest<'_>,
    ) -> Result<(), ServiceError> {
        let error = match self.authorize_for(principal, to).await {
            Err(error) if error.code() == "forbidden" => error,
            result => return result,
        };

        // The catalog is current: `authorize` refreshed it before it refused.
        let catalog = self.context.full_catalog();
        let queue_policy = catalog.policy_for(&access);
        if decide(
            Requester::Topic(self.context.account(), topic),
            [],
            queue_policy,
            &access,
        ) {
            return Ok(());
        }
        Err(error)
    }

    /// Authorizes a delivery to a queue of another account. The caller's own account must allow
    /// sending there. The queue must also accept the topic, since its owner has no control over who
    /// changes the subscription later.
    async fn authorize_foreign(
        self,
        principal: Principal,
        topic: &str,
        access: AccessRequest<'_>,
    ) -> Result<(), ServiceError> {
        self.renew_lease().await?;
        let catalog = self.context.full_catalog();
        let own_view = access.read_by(self.context.account());
        if access.kind != Kind::Queue {
            let resource = own_view.resource_text();
            let detail = format!(
                "{resource} belongs to another account: name a queue of that account, or a topic \
                     of this one"
            );
            return Err(Refusal::OtherAccount(detail).into());
        }

        if !self.may_with(principal.acting(), &access, OwnerConsent::AssumeGranted) {
            let detail = format!("the request requires {own_view}");
            return Err(ServiceError::problem("", "forbidden", detail));
        }

        let topic = Name::new(&self.context.account().full(topic));
        let queue = catalog.queues.get(&*access.owner.full(&access.name));
        let accepts_topic =
            topic.is_ok_and(|topic| queue.is_some_and(|queue| queue.takes_from(&topic)));
        if accepts_topic {
            return Ok(());
        }

        let account = self.context.account();
        let resource = own_view.resource_text();
        let detail = format!(
            "{resource} does not accept events from the topic: its policy must allow queue:send to \
             topic/{account}:TOPIC, and must not deny it to the account"
        );
        Err(ServiceError::problem("", "forbidden", detail))
    }
}

/// The action and the resource that sending to a destination needs.
fn sending(to: DestinationRef<'_>) -> (Action, Resource<'_>) {
    match to {
        DestinationRef::Queue(name) => (Action::Send, Resource::Queue(name.as_str())),
        DestinationRef::Topic(name) => (Action::Publish, Resource::Topic(name.as_str())),
    }
}
