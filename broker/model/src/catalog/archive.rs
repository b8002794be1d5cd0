//! Subscriptions as they were, for explanations and redos of earlier events.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Catalog, SharedMap, Subscription};
use crate::base::account::Account;
use crate::base::id::{Revision, TopicId};
use crate::base::name::Name;
use crate::document::JsonDocument;
use crate::rollout::change::{Membership, OtherSide};
use crate::rollout::version::Versions;
use crate::time::Timestamp;

/// A subscription as it was before a change or deletion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerSubscription {
    /// The topic.
    pub topic: TopicId,
    /// The revision that changed or deleted it.
    pub until: Revision,
    /// The subscription, without owner, deployments and versions.
    pub subscription: Subscription,
    /// `None` before [`Feature::Repairs`](crate::Feature). The subscription then lacks the
    /// configurations of its plugins too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub whole: Option<WholeEntry>,
}

/// What the archive stores beside a subscription that has its plugins' configurations.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WholeEntry {
    /// The full name of the topic, which may be deleted.
    pub topic: Name,
    /// When the last event that it can have handled leaves its topic.
    pub needed_until: Timestamp,
    /// The stored size of the subscription.
    pub bytes: usize,
}

impl FormerSubscription {
    /// A subscription of `topic` as it was until the revision `until`.
    #[must_use]
    pub fn new(topic: TopicId, until: Revision, before: &Subscription) -> Self {
        let mut subscription = before.clone();
        subscription.deployments.clear();
        subscription.settings.project = None;
        subscription.owner = None;
        subscription.versions = Versions::default();
        Self {
            topic,
            until,
            subscription,
            whole: None,
        }
    }

    /// Removes the configurations of its plugins, as formats up to 6 store it.
    pub fn strip(&mut self) {
        let subscription = &mut self.subscription;
        let other_plugins = match subscription.membership.as_mut().map(Arc::make_mut) {
            Some(Membership {
                other: OtherSide::Present(rules),
                ..
            }) => &mut rules.version.stages[..],
            _ => &mut [],
        };

        let own_plugins = subscription.settings.config.all_plugins_mut();
        for plugin in own_plugins.chain(other_plugins) {
            plugin.config = JsonDocument(serde_json::json!({}));
        }
    }
}

/// The whole entries of the archive by account, so that one account cannot crowd out another, and
/// by the time until which they are needed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ArchiveUse {
    numbers: SharedMap<(Account, u64), ()>,
    bytes: SharedMap<Account, usize>,
    /// The numbers of all accounts, by [`WholeEntry::needed_until`].
    ends: SharedMap<(Timestamp, u64), ()>,
}

impl ArchiveUse {
    /// The size of an account's entries.
    #[must_use]
    pub fn bytes(&self, account: Account) -> usize {
        self.bytes.get(&account).copied().unwrap_or(0)
    }

    /// The number of an account's oldest entry.
    #[must_use]
    pub fn oldest(&self, account: Account) -> Option<u64> {
        let mut entries = self.numbers.range((account, 0)..=(account, u64::MAX));
        entries.next().map(|((_, number), ())| *number)
    }

    /// The numbers of the entries that no event needs at the time `at`, by the end of that need.
    pub fn unneeded(&self, at: Timestamp) -> impl Iterator<Item = u64> {
        let entries = self.ends.range(..=(at, u64::MAX));
        entries.map(|((_, number), ())| *number)
    }
}

impl Catalog {
    /// Adds an entry to the archive.
    pub fn add_former(&mut self, number: u64, former: FormerSubscription) {
        if let Some(whole) = &former.whole {
            let account = whole.topic.account().unwrap_or_default();
            self.archive_use.numbers.insert((account, number), ());
            self.archive_use
                .ends
                .insert((whole.needed_until, number), ());
            *self.archive_use.bytes.entry(account).or_default() += whole.bytes;
        }
        self.archived_subscriptions.insert(number, Arc::new(former));
    }

    /// Removes an entry from the archive, if it is there.
    pub fn remove_former(&mut self, number: u64) {
        let removed = self.archived_subscriptions.remove(&number);
        let Some(whole) = removed.as_ref().and_then(|former| former.whole.as_ref()) else {
            return;
        };

        let account = whole.topic.account().unwrap_or_default();
        let usage = &mut self.archive_use;
        usage.numbers.remove(&(account, number));
        usage.ends.remove(&(whole.needed_until, number));
        match usage.bytes(account) - whole.bytes {
            0 => usage.bytes.remove(&account),
            bytes => usage.bytes.insert(account, bytes),
        };
    }

    /// Until when an event can be retained that has reached one of these topics by the time `at`.
    /// Needs the whole catalog.
    pub fn retained_until<'c>(
        &'c self,
        topics: impl Iterator<Item = &'c Name>,
        at: Timestamp,
    ) -> Timestamp {
        let sources = self.upstream(topics).into_iter();
        let routes = sources.filter_map(|name| self.topics.get(name));
        let ends = routes.map(|route| {
            let retention = route.topic.settings.config.retention();
            match retention.ms {
                _ if retention.bytes == 0 => at,
                Some(ms) => at.plus_ms(ms),
                None => Timestamp::MAX,
            }
        });
        ends.max().unwrap_or(at)
    }
}
