//! Removes from responses what the caller may not `get`.

use millrace_model::auth::access::AccessRequest;
use millrace_model::{Account, Name};

use crate::auth::access::{Action, Resource};
use crate::{Auth, Principal};

/// Stands for a name that the caller may not see.
pub(crate) const HIDDEN: &str = "(hidden)";

impl Auth<'_> {
    /// Whether the caller may read what `plugin`, as in `name@version`, logs for a subscription.
    pub(crate) fn may_read_log(
        self,
        principal: Principal,
        subscription: Resource<'_>,
        plugin: &str,
    ) -> bool {
        let (name, _) = plugin.split_once('@').unwrap_or((plugin, ""));
        self.may_get(principal, Resource::Plugin(name)) && self.may_get(principal, subscription)
    }

    /// The queues among `names` that the caller may `get` or `list`.
    #[must_use]
    pub fn visible_queues(self, principal: Principal, mut names: Vec<Name>) -> Vec<Name> {
        names.retain(|name| {
            let access = AccessRequest::new(Action::Get, Resource::Queue(name.as_str()));
            self.may_see(principal, access)
        });
        names
    }

    /// Hides the names in an `in_use` refusal that the caller may neither `get` nor `list`. The
    /// state machine writes each as `KIND "FULL NAME"`. `target`, as in `queue/orders`, is what the
    /// request named.
    #[must_use]
    pub fn redact_names(self, principal: Principal, reason: &str, target: Option<&str>) -> String {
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
                || AccessRequest::parse(&format!("{kind}:get"), &resource)
                    .is_ok_and(|access| self.may_see(principal, access));
            if !is_visible {
                parts[at] = HIDDEN;
            }
        }
        parts.join("\"")
    }

    /// Whether the caller may know the name of the resource in `get`.
    fn may_see(self, principal: Principal, get: AccessRequest<'_>) -> bool {
        let list = AccessRequest {
            action: Action::List,
            name: format!("{}*", get.name).into(),
            ..get.clone()
        };
        self.may_do(principal, get) || self.may_do(principal, list)
    }
}
