//! Permissions for the parts of a link. Its buffer and parked events are copies of the topic's
//! events, and a failure text can quote one, so reading any of them needs `topic:peek`. A
//! change through its subscription needs `link:put`, unless it only sends events again.

use std::sync::Arc;

use millrace_model::Account;
use millrace_model::auth::access::{AccessRequest, Action, Resource};
use millrace_model::catalog::Link;
use millrace_model::config::link::Parts;
use millrace_model::jobs::cursor::BlockReason;

use super::{Principal, PrincipalId};
use crate::base::lookup;
use crate::{Auth, ServiceError, SubscriptionName};

/// What an action on a part of a link needs in addition to its usual permission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Requirement {
    /// `topic:peek` on the link's topic.
    PeekTopic,
    /// `link:put` on the link.
    PutLink,
    /// No permission suffices: only the broker may do it.
    BrokerOnly,
}

impl Requirement {
    // These two tables have no wildcard, so that a new action does not compile without an entry.

    fn for_buffer(action: Action) -> Option<Self> {
        use Action as A;
        match action {
            A::Peek => Some(Self::PeekTopic),
            A::Send | A::Receive | A::Redrive | A::Purge | A::PutPolicy => Some(Self::BrokerOnly),
            // The machine refuses a put or a deletion, an erasure only reports a buffer, settling
            // needs a receipt from a receive, and the actions after `Extend` do not target a queue.
            A::List
            | A::Get
            | A::Erase
            | A::Put
            | A::Delete
            | A::Ack
            | A::Nack
            | A::Reject
            | A::Extend
            | A::Publish
            | A::Discard
            | A::CreateKey
            | A::DeleteKey
            | A::Use
            | A::Check
            | A::AddMember
            | A::RemoveMember
            | A::Transfer
            | A::MoveQueue
            | A::Backup => None,
        }
    }

    fn for_subscription(action: Action) -> Option<Self> {
        use Action as A;
        match action {
            A::List | A::Get | A::Erase => None,
            A::Peek => Some(Self::PeekTopic),
            // A skip, a redo, a discard or a new state changes which events the target gets.
            A::Put
            | A::Delete
            | A::Redrive
            | A::Discard
            | A::Purge
            | A::Publish
            | A::Send
            | A::Receive
            | A::Ack
            | A::Nack
            | A::Reject
            | A::Extend
            | A::PutPolicy
            | A::CreateKey
            | A::DeleteKey
            | A::Use
            | A::Check
            | A::AddMember
            | A::RemoveMember
            | A::Transfer
            | A::MoveQueue
            | A::Backup => Some(Self::PutLink),
        }
    }
}

/// The additional check for an action on a resource that a link owns.
pub(super) struct LinkRule {
    link: Arc<Link>,
    requirement: Requirement,
}

impl Auth<'_> {
    /// Returns the additional check, if a link owns `resource` and `action` needs one.
    pub(super) fn link_rule(
        self,
        who: PrincipalId,
        action: Action,
        resource: Resource<'_>,
    ) -> Option<LinkRule> {
        let (requirement, name) = match resource {
            Resource::Queue(name) => (Requirement::for_buffer(action)?, name),
            Resource::Subscription(_, name) => (Requirement::for_subscription(action)?, name),
            _ => return None,
        };

        // The name rules out most resources, which saves each send and receive a catalog lookup.
        if who == PrincipalId::Broker || Parts::link_name(Account::split(name).1).is_none() {
            return None;
        }

        let account = self.context.account();
        let catalog = self.context.full_catalog();
        let link = match resource {
            Resource::Subscription(topic, _) => {
                catalog.owner(Resource::Subscription(&account.full(topic), name))
            }
            _ => catalog.owner(Resource::Queue(&account.full(name))),
        };
        let link = Arc::clone(link?);
        Some(LinkRule { link, requirement })
    }

    /// Authorizes an action on a part of a link. The usual permission comes first, so that a
    /// caller without it does not learn that the link exists.
    pub(super) async fn authorize_owned(
        self,
        principal: Principal,
        access: AccessRequest<'_>,
        rule: LinkRule,
    ) -> Result<(), ServiceError> {
        let is_user = principal.acting().is_user();
        if is_user {
            self.authorize_again(principal, access).await?;
        }

        let parts = rule.link.parts();
        let further = match (rule.requirement, &parts) {
            (Requirement::PeekTopic, Some(parts)) => {
                AccessRequest::new(Action::Peek, Resource::Topic(parts.topic.as_str()))
            }
            (Requirement::PutLink, _) => {
                AccessRequest::new(Action::Put, Resource::Link(rule.link.name.as_str()))
            }
            (Requirement::BrokerOnly, _) | (Requirement::PeekTopic, None) => {
                return Err(rule.link.reserved().into());
            }
        };
        if is_user {
            let further = principal.context(further).within(Account::DEFAULT);
            self.authorize_again(principal, further).await?;
        }
        Ok(())
    }

    /// Authorizes a redrive of parked events, or a replay that skips none. For a link this needs no
    /// `link:put`, because it sends only the link's own events through its own plugins.
    pub(crate) async fn authorize_resending(
        self,
        principal: Principal,
        subscription: Resource<'_>,
    ) -> Result<(), ServiceError> {
        if !principal.acting().is_user() {
            return self
                .authorize(principal, Action::Redrive, subscription)
                .await;
        }
        let access = principal.context(AccessRequest::new(Action::Redrive, subscription));
        self.authorize_again(principal, access.within(self.context.account()))
            .await
    }

    /// Whether `principal`, who may get a subscription, may also read what its plugins log.
    pub(crate) fn may_read_link_log(self, principal: Principal, topic: &str, name: &str) -> bool {
        !self.is_of_link(topic, name)
            || self.may_do(
                principal,
                AccessRequest::new(Action::Peek, Resource::Topic(topic)),
            )
    }

    /// Whether a link owns a subscription. If this node does not know the subscription yet, its
    /// name decides, so that a lagging node does not reveal events.
    fn is_of_link(self, topic: &str, name: &str) -> bool {
        match lookup::subscription(&self.context.log().catalog(), topic, name) {
            Ok((_, subscription)) => subscription.owner.is_some(),
            Err(_) => Parts::link_name(name).is_some(),
        }
    }

    /// Removes the text of a plugin's failure, which can quote an event, unless `principal` may see
    /// the events or the parked events.
    pub(crate) fn redact_failure(
        self,
        principal: Principal,
        subscription: SubscriptionName<'_>,
        block_reason: &mut Option<BlockReason>,
    ) {
        let SubscriptionName { topic, name } = subscription;
        let may_peek =
            |resource| self.may_do(principal, AccessRequest::new(Action::Peek, resource));
        if let Some(block_reason) = block_reason
            .as_mut()
            .filter(|block_reason| block_reason.plugin.is_some())
            && !may_peek(Resource::Topic(topic))
            && (self.is_of_link(topic, name) || !may_peek(Resource::Subscription(topic, name)))
        {
            "the plugin fails on an event; the details need `topic:peek`"
                .clone_into(&mut block_reason.detail);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn actions(table: fn(Action) -> Option<Requirement>, wanted: Option<Requirement>) -> String {
        let matching = Action::ALL.iter().filter(|it| table(**it) == wanted);
        Vec::from_iter(matching.map(|it| it.word())).join(" ")
    }

    #[test]
    fn only_the_broker_changes_the_messages_of_a_buffer() {
        let needing = |requirement| actions(Requirement::for_buffer, Some(requirement));
        assert_eq!(
            needing(Requirement::BrokerOnly),
            "send receive purge redrive put_policy"
        );
        assert_eq!(needing(Requirement::PeekTopic), "peek");
        assert_eq!(needing(Requirement::PutLink), "");
    }

    #[test]
    fn every_change_through_a_subscription_needs_link_put() {
        let needing = |requirement| actions(Requirement::for_subscription, requirement);
        // An erasure removes copies from every subscription, and has its own right.
        assert_eq!(needing(None), "list get erase");
        assert_eq!(needing(Some(Requirement::PeekTopic)), "peek");
        assert_eq!(needing(Some(Requirement::BrokerOnly)), "");
    }
}
