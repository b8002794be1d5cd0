//! Removes from responses what the caller may not `get`.

use millrace_model::access::Deed;
use millrace_model::catalog::Topic;
use millrace_model::router::Rejection;
use millrace_model::{Account, Name, Refusal};

use crate::auth::access::{Action, Resource};
use crate::observe::explanation::Told;
use crate::{Principal, Published, Service, ServiceError};

/// Stands for a name that the caller may not see.
const HIDDEN: &str = "(hidden)";

impl Service {
    /// Removes from the results of a publish the subscriptions that the publisher may not `get`.
    /// Errors name no queue or subscription to a publisher of another account who may not either.
    #[must_use]
    pub fn redact_published(
        &self,
        principal: Principal,
        topic: &Topic,
        mut published: Published,
    ) -> Published {
        if !principal.who.is_user() {
            return published;
        }
        for event in published.results_mut() {
            event.explained.retain(|it| {
                let topic = it.topic.as_deref().unwrap_or(topic.name.as_str());
                self.may_get(principal, Resource::Subscription(topic, &it.name))
            });
            if let Err(denied) = &mut event.result {
                self.redact_refusal(principal, topic, denied);
            }
        }
        published
    }

    /// Within one account the names stay: a publisher must be able to report what blocks it.
    fn redact_refusal(&self, principal: Principal, topic: &Topic, denied: &mut ServiceError) {
        if self.home(principal) == self.account() {
            return;
        }
        match denied {
            ServiceError::Refused(Refusal::QueueFull(queue)) => {
                let name = self.account().short(queue).into_owned();
                if !self.may_get(principal, Resource::Queue(&name)) {
                    HIDDEN.clone_into(queue);
                }
            }
            ServiceError::Rejected(Rejection::ByPlugin { subscription, .. }) => {
                let all = Resource::Subscription(topic.name.as_str(), "*");
                if !self.may_get(principal, all) {
                    HIDDEN.clone_into(subscription);
                }
            }
            _ => {}
        }
    }

    /// Removes from the explanation of an event of `topic` the subscriptions, the states of
    /// messages and the log lines that the reader may not `get`.
    pub(crate) fn redact_decisions(&self, principal: Principal, topic: &str, all: &mut Vec<Told>) {
        all.retain_mut(|decision| {
            let topic = decision.topic.as_ref().map_or(topic, Name::as_str);
            // A forgotten subscription may have had any name.
            let name = decision.name.as_ref().map_or("*", Name::as_str);
            let subscription = Resource::Subscription(topic, name);
            decision
                .log
                .retain(|(_, line)| self.may_read_log(principal, subscription, &line.plugin));
            // The names of destinations stay: the subscription shows them anyway.
            for place in &mut decision.to {
                let queue = place.queue.as_ref().map(|it| Resource::Queue(it.as_str()));
                if queue.is_some_and(|queue| !self.may_get(principal, queue)) {
                    (place.sequence, place.state) = (None, None);
                }
            }
            self.may_get(principal, subscription)
        });
    }

    /// Whether the caller may read what `plugin`, as in `name@version`, logs for a subscription.
    pub(crate) fn may_read_log(
        &self,
        principal: Principal,
        subscription: Resource<'_>,
        plugin: &str,
    ) -> bool {
        let (name, _) = plugin.split_once('@').unwrap_or((plugin, ""));
        self.may_get(principal, Resource::Plugin(name)) && self.may_get(principal, subscription)
    }

    /// The queues among `names` that the caller may `get` or `list`.
    #[must_use]
    pub fn visible_queues(&self, principal: Principal, mut names: Vec<Name>) -> Vec<Name> {
        names.retain(|name| {
            let deed = Deed::new(Action::Get, Resource::Queue(name.as_str()));
            self.may_see(principal, deed)
        });
        names
    }

    /// Hides the names in an `in_use` refusal that the caller may neither `get` nor `list`. The
    /// state machine writes each as `KIND "FULL NAME"`. `target`, as in `queue/orders`, is what the
    /// request named.
    pub(crate) fn redact_names(
        &self,
        principal: Principal,
        reason: &str,
        target: Option<&str>,
    ) -> String {
        if !principal.who.is_user() {
            return reason.to_owned();
        }
        let mut parts: Vec<_> = reason.split('"').collect();
        for at in (1..parts.len()).step_by(2) {
            let kind = parts[at - 1].split_whitespace().next_back().unwrap_or("");
            let (name, _) = parts[at].split_once('@').unwrap_or((parts[at], ""));
            let (_, short) = Account::split(name);
            let resource = format!("{kind}/{name}");
            let is_visible = target == Some(format!("{kind}/{short}").as_str())
                || Deed::parse(&format!("{kind}:get"), &resource)
                    .is_ok_and(|deed| self.may_see(principal, deed));
            if !is_visible {
                parts[at] = HIDDEN;
            }
        }
        parts.join("\"")
    }

    /// Whether the caller may know the name of the resource in `get`.
    fn may_see(&self, principal: Principal, get: Deed<'_>) -> bool {
        let list = Deed {
            action: Action::List,
            name: format!("{}*", get.name).into(),
            ..get.clone()
        };
        self.may_do(principal, get) || self.may_do(principal, list)
    }
}
