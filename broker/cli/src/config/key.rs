//! Identifies a resource of any kind and account.

use std::fmt;

use super::listing::{DEFAULT_ACCOUNT, RESOURCE_POLICIES, SUBSCRIPTIONS, TOPICS, kinds, policy_of};
use crate::client::{Client, Endpoint};
use crate::input::values::Subscription;
use crate::output;

/// A resource in a file or a broker.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    /// The account, unless it is the client's own.
    pub(super) account: Option<String>,
    /// The kind in the plural, such as `queues`.
    pub(super) kind: String,
    pub(super) name: String,
}

impl Key {
    pub(super) fn new(account: Option<&str>, kind: &str, name: &str) -> Self {
        Self {
            account: account.map(str::to_owned),
            kind: kind.to_owned(),
            name: name.to_owned(),
        }
    }

    /// Reads `NAME` or `ACCOUNT:NAME`, as a resource in `own_account` writes it.
    pub(super) fn parse(own_account: Option<&str>, kind: &str, name: &str) -> Self {
        match name.split_once(':') {
            Some((DEFAULT_ACCOUNT, name)) => Self::new(None, kind, name),
            Some((account, name)) => Self::new(Some(account), kind, name),
            None => Self::new(own_account, kind, name),
        }
    }

    pub(super) fn endpoint(&self) -> Endpoint {
        let mut policies = RESOURCE_POLICIES.iter();
        if let Some((_, owner_kind)) = policies.find(|(kind, _)| *kind == self.kind) {
            return policy_of(owner_kind, &self.name);
        }
        match self.deployable().filter(|target| !target.is_admission()) {
            Some(subscription) => subscription.path(),
            None => Endpoint::of(["v1", &self.kind, &self.name]),
        }
    }

    /// Returns the subscription, or the topic's admission. Other kinds have no versions.
    pub(super) fn deployable(&self) -> Option<Subscription> {
        match self.kind.as_str() {
            TOPICS => Some(Subscription::admission(self.name.clone())),
            SUBSCRIPTIONS => self.name.parse().ok(),
            _ => None,
        }
    }

    /// Returns the position of the resource's kind in [`kinds`].
    pub(super) fn rank(&self) -> usize {
        let position = kinds().iter().position(|kind| *kind == self.kind);
        position.unwrap_or_default()
    }

    /// Returns the singular of the resource's kind.
    fn noun(&self) -> String {
        match self.kind.strip_suffix("ies") {
            Some(stem) => format!("{stem}y"),
            None => self.kind.trim_end_matches('s').to_owned(),
        }
    }

    /// Returns the name, prefixed with the account unless that is the client's own.
    pub(super) fn full_name(&self) -> String {
        let prefix = self.account.as_ref().map(|account| format!("{account}:"));
        prefix.unwrap_or_default() + &output::one_line(&self.name)
    }

    /// Returns the form that options take, such as `queue/orders`.
    pub(super) fn id(&self) -> String {
        format!("{}/{}", self.noun(), self.full_name())
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.noun(), self.full_name())
    }
}

/// Runs `work` with the client in `account`, or in its own account for `None`.
pub(super) async fn in_account<T>(
    client: &mut Client,
    account: Option<&String>,
    work: impl AsyncFnOnce(&mut Client) -> T,
) -> T {
    let account = account.map(String::as_str).or(client.account());
    let previous_account = client.replace_account(account.map(str::to_owned));
    let result = work(client).await;
    client.replace_account(previous_account);
    result
}
