//! Permissions for the parts of a link. Its buffer and parked events are copies of the topic's
//! events, and a failure text can quote one, so reading any of them needs `topic:peek`. A
//! change through its subscription needs `link:put`, unless it only sends events again.

use std::sync::Arc;

use millrace_model::auth::access::{AccessRequest, Action, Resource};
use millrace_model::catalog::Link;
use millrace_model::jobs::cursor::Obstacle;
use millrace_model::{Account, config::link};

use super::{Principal, Who};
use crate::base::lookup;
use crate::{Auth, ServiceError};

impl Auth<'_> {
    /// The link whose buffer or subscription `resource` is, if the action needs more than its usual
    /// permission.
    pub(super) fn guarding_link(
        self,
        who: Who,
        action: Action,
        resource: Resource<'_>,
    ) -> Option<Arc<Link>> {
        use Action::{Get, List, Peek, Purge, PutPolicy, Receive, Redrive, Send};
        let (topic, name) = match (action, resource) {
            (Send | Receive | Redrive | PutPolicy | Purge | Peek, Resource::Queue(name)) => {
                (None, name)
            }
            (Get | List, _) => return None,
            (_, Resource::Subscription(topic, name)) => (Some(topic), name),
            _ => return None,
        };
        if who == Who::Broker || !Account::split(name).1.starts_with(link::PREFIX) {
            return None;
        }
        let (account, catalog) = (self.context.account(), self.context.full_catalog());
        match topic {
            Some(topic) => catalog
                .subscription_owner(&account.full(topic), name)
                .cloned(),
            None => catalog.buffer_owner(&account.full(name)).cloned(),
        }
    }

    /// Authorizes an action on a part of `link`. The usual permission comes first, so that a
    /// caller without it does not learn that the link exists.
    pub(super) async fn authorize_buffer(
        self,
        principal: Principal,
        (access, resource): (AccessRequest<'_>, Resource<'_>),
        link: Arc<Link>,
    ) -> Result<(), ServiceError> {
        let (is_user, action) = (principal.acting().is_user(), access.action);
        if is_user {
            self.authorize_again(principal, access).await?;
        }
        let parts = link.parts();
        let further = match (action, &parts) {
            (Action::Peek, Some(parts)) => {
                AccessRequest::new(Action::Peek, Resource::Topic(parts.topic.as_str()))
            }
            // A skip, a redo, a discard or a new state changes what the target gets.
            _ if matches!(resource, Resource::Subscription(..)) => {
                AccessRequest::new(Action::Put, Resource::Link(link.name.as_str()))
            }
            _ => return Err(link.reserved().into()),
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

    /// A subscription that this node does not know yet counts by its name.
    fn is_of_link(self, topic: &str, name: &str) -> bool {
        let catalog = self.context.log().catalog();
        let is_known = lookup::subscription(&catalog, topic, name).is_ok();
        name.starts_with(link::PREFIX)
            && (!is_known || catalog.subscription_owner(topic, name).is_some())
    }

    /// Removes the text of a plugin's failure, which can quote an event, unless `principal` may see
    /// the events or the parked events.
    pub(crate) fn conceal(
        self,
        principal: Principal,
        (topic, name): (&str, &str),
        obstacle: &mut Option<Obstacle>,
    ) {
        let may_peek =
            |resource| self.may_do(principal, AccessRequest::new(Action::Peek, resource));
        if let Some(obstacle) = obstacle.as_mut().filter(|it| it.plugin.is_some())
            && !may_peek(Resource::Topic(topic))
            && (self.is_of_link(topic, name) || !may_peek(Resource::Subscription(topic, name)))
        {
            "the plugin fails on an event; the details need `topic:peek`"
                .clone_into(&mut obstacle.detail);
        }
    }
}
