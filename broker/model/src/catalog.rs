//! The catalog: topics, subscriptions, queues, plugins and the other resources. Group 0 stores it,
//! and the other crates read it.
//!
//! It may use every folder except `log`, `scope` and `ports`.

mod archive;
mod arrival;
mod changes;
mod links;
mod lookups;
mod movable;
mod moves;
mod named;
mod placement;
mod project;
mod queue;
mod sides;
mod sizes;
mod ties;
mod undo;
mod uses;
mod versions;

pub use archive::{ArchiveUse, FormerSubscription, WholeEntry};
pub use arrival::Arrival;
pub use changes::{ChangeCursor, ChangeMember, Changes, Interruption, RedoTotals, RoutingChange};
pub use lookups::{LookupUsage, LookupUse, PinRole};
pub use movable::Movable;
pub use moves::{MoveCause, MoveRequest};
pub use named::*;
pub use placement::Placement;
pub use project::ProjectRecord;
pub use queue::{Moving, Partitioning, Queue};
pub use sides::StoredMember;
pub use sizes::{Size, Sizes};
pub use uses::Uses;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::ordmap::DiffItem;
use serde::{Deserialize, Serialize};

use crate::auth::access::{
    AccessRequest, Action, Kind, Requester, Resource, ResourcePolicyConfig, decide,
};
use crate::auth::audit::Actor;
use crate::auth::user::{AccountConfig, Key, UserConfig};
use crate::base::account;
use crate::base::encoding::json_text;
use crate::base::id::{GroupId, KeyId, QueueId, Revision, SubscriptionId, TopicId};
use crate::base::name::Name;
use crate::base::version::{Feature, FormatVersion};
use crate::config::lookup::LookupVersion;
use crate::config::plugin::PluginVersion;
use crate::config::subscription::SubscriptionConfig;
use crate::config::topic::TopicConfig;
use crate::filter::{Absence, FilterConfig};
use crate::observe::alarm::{self};
use crate::rollout::change::Membership;
use crate::rollout::deployment::{Deployment, OldState};
use crate::rollout::version::Versions;
use crate::time::Timestamp;

/// An ordered map with structural sharing: a clone takes constant time, a change logarithmic time.
pub type SharedMap<K, V> = imbl::OrdMap<K, V>;

/// Configuration with its version, which is its `ETag`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Versioned<T> {
    /// The catalog revision that last changed it.
    pub version: Revision,
    /// When it was created.
    pub created_at: Timestamp,
    /// When it was last changed.
    pub updated_at: Timestamp,
    /// The configuration.
    pub config: T,
    /// The project that manages it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<Arc<ProjectRecord>>,
}

/// A topic of the catalog.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Topic {
    /// Its id.
    pub id: TopicId,
    /// The data group that accepts its events.
    pub group: GroupId,
    /// Its name.
    pub name: Name,
    /// Its configuration.
    pub settings: Versioned<TopicConfig>,
    /// Its policy, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<Arc<ResourcePolicy>>,
    /// The recorded changes of its admission plugin, oldest first. See [`Topic::history`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deployments: Vec<Deployment>,
    /// The stored versions of its admission. See [`Catalog::versions_of_topic`].
    #[serde(default, skip_serializing_if = "Versions::is_empty")]
    pub versions: Versions,
    /// Set while it moves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moving: Option<Moving>,
    /// The groups that it has left, which forward late parked events.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left: Vec<GroupId>,
    /// Its part in a change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub membership: Option<Arc<Membership>>,
    /// Whether a queue has ever fed it. Its events may then be made from those of other topics.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_fed: bool,
    /// Set by [`Topic::on_side`] if the rules are not those in force.
    #[serde(skip)]
    pub is_other_side: bool,
}

impl Topic {
    /// The old group, while the topic's rows are being copied from there.
    #[must_use]
    pub fn arriving_from(&self) -> Option<GroupId> {
        let moving = self.moving?;
        moving.handover_started.then_some(moving.from)
    }

    /// The deployments of its admission plugin, oldest first. Format 1 records none, so a plugin
    /// set under that format appears as a first deployment, dated at the topic's last change.
    #[must_use]
    pub fn history(&self) -> Cow<'_, [Deployment]> {
        let stages = self.settings.config.stages();
        if stages.is_empty() || !self.deployments.is_empty() {
            return Cow::Borrowed(&self.deployments);
        }
        Cow::Owned(vec![Deployment {
            number: 1,
            revision: self.settings.version,
            at: self.settings.updated_at,
            by: Some(Actor::default()),
            pipeline: stages.into(),
            canary: None,
            reason: None,
            score: None,
            old_state: OldState::Keep,
            follows_no_plugin: false,
            to: None,
            previous_to: None,
            version: None,
            previous_version: None,
        }])
    }

    /// Identifies its admission in scores and backtests. These ids count down from the largest one,
    /// so they never collide with those of subscriptions.
    #[must_use]
    pub fn admission_id(&self) -> SubscriptionId {
        SubscriptionId(u32::MAX - self.id.0)
    }

    /// Whether it accepts events from the subscriptions of `topic`. See [`Queue::takes_from`].
    #[must_use]
    pub fn takes_from(&self, topic: &Name) -> bool {
        let access = AccessRequest::new(Action::Publish, Resource::Topic(self.name.as_str()));
        admits(self.policy.as_deref(), topic, access)
    }
}

/// Whether a resource with this policy lets the subscriptions of `topic` do `access`.
fn admits(policy: Option<&ResourcePolicy>, topic: &Name, access: AccessRequest<'_>) -> bool {
    let access = access.within(account::Account::DEFAULT);
    let (account, topic) = account::Account::split(topic.as_str());
    let requester = Requester::Topic(account.unwrap_or_default(), topic);
    let policy = policy.map(|policy| &policy.settings.config);
    if requester.account() == access.owner {
        return !policy.is_some_and(|policy| policy.stops_topic(requester, &access));
    }
    decide(requester, [], policy, &access)
}

/// A subscription of the catalog.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subscription {
    /// Its id.
    pub id: SubscriptionId,
    /// Its name, unique within the topic.
    pub name: Name,
    /// Its configuration.
    pub settings: Versioned<SubscriptionConfig>,
    /// The recent changes of its plugin, oldest first. The last one is the current plugin.
    pub deployments: Vec<Deployment>,
    /// Its stored versions. See [`Catalog::versions_of`].
    #[serde(default, skip_serializing_if = "Versions::is_empty")]
    pub versions: Versions,
    /// Whether the filter has been the same since format 3, and depends on its `absence`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_filter_of_format_3: bool,
    /// Its part in a change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub membership: Option<Arc<Membership>>,
    /// The link that it belongs to. Not serialized: see [`Catalog::assign_owner`].
    #[serde(skip)]
    pub owner: Option<Name>,
}

impl Subscription {
    /// What `exists: false` means in its filter, in a cluster of this `format`.
    #[must_use]
    pub fn absence(&self, format: FormatVersion) -> Absence {
        let filter = self.settings.config.filter.as_ref();
        match filter.and_then(|filter| filter.absence) {
            Some(absence) => absence,
            None if format.has(Feature::StrictAbsence) => Absence::Strict,
            None => Absence::Lenient,
        }
    }

    /// Whether its filter may have been set under [`Absence::Lenient`], and lost that meaning at
    /// format 3, which did not record when a filter was set.
    #[must_use]
    pub fn may_have_become_strict(&self, format: FormatVersion) -> bool {
        if format.has(Feature::AbsenceSetting) {
            return self.has_filter_of_format_3;
        }
        let filter = self.settings.config.filter.as_ref();
        format.has(Feature::StrictAbsence) && filter.is_some_and(FilterConfig::depends_on_absence)
    }

    /// Whether it is asynchronous: it reads the retained events of its topic.
    #[must_use]
    pub fn is_asynchronous(&self) -> bool {
        !self.settings.config.run.is_at_publish()
    }
}

/// The policy of a queue or topic, named after that resource.
pub type ResourcePolicy = Named<ResourcePolicyConfig>;

json_text::texts!(Topic, Subscription, Queue, ResourcePolicy);

/// Tells caches whether something was replaced. It is not part of the stored state, so all stamps
/// compare as equal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stamp(Arc<()>);

impl Stamp {
    /// Whether `other` is a clone of this one.
    #[must_use]
    pub fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// A topic with its subscriptions, as routing uses it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicRoute {
    /// The topic.
    pub topic: Arc<Topic>,
    /// Its subscriptions, by name.
    pub subscriptions: SharedMap<Name, Arc<Subscription>>,
    /// The last revision that changed them, or the admission of the topic.
    pub since: Revision,
    /// Replaced when the destinations of unchanged subscriptions must be looked up again.
    pub destinations: Stamp,
}

impl TopicRoute {
    /// Each subscription that differs in `newer`, as it was and as it is. The cost follows the
    /// number of differences.
    pub fn changed_subscriptions<'r>(
        &'r self,
        newer: &'r Self,
    ) -> impl Iterator<Item = [Option<&'r Arc<Subscription>>; 2]> {
        self.subscriptions
            .diff(&newer.subscriptions)
            .map(|difference| match difference {
                DiffItem::Add(_, new) => [None, Some(new)],
                DiffItem::Update { old, new } => [Some(old.1), Some(new.1)],
                DiffItem::Remove(_, old) => [Some(old), None],
            })
    }

    /// The asynchronous subscriptions, which read the topic's retained events.
    pub fn asynchronous_subscriptions(&self) -> impl Iterator<Item = &Arc<Subscription>> {
        let subscriptions = self.subscriptions.values();
        subscriptions.filter(|subscription| subscription.is_asynchronous())
    }
}

/// The catalog at one revision. It is immutable: a change creates a new catalog that shares the
/// unchanged parts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Catalog {
    /// The revision of the catalog.
    pub revision: Revision,
    /// The format version of the cluster at that revision.
    pub version: FormatVersion,
    /// Topics by name.
    pub topics: SharedMap<Name, Arc<TopicRoute>>,
    /// Queues by name.
    pub queues: SharedMap<Name, Arc<Queue>>,
    /// The full name of each queue of the broker.
    pub queue_names: SharedMap<QueueId, Name>,
    /// Plugin versions by name and version.
    pub plugins: SharedMap<(Name, String), Arc<PluginVersion>>,
    /// Lookup versions by name and version.
    pub lookups: SharedMap<(Name, String), Arc<LookupVersion>>,
    /// Links by name.
    pub links: SharedMap<Name, Arc<Link>>,
    /// Schedules by name.
    pub schedules: SharedMap<Name, Arc<Schedule>>,
    /// Alarms by name, including the built-in ones of every account ([`alarm::shipped`]).
    pub alarms: SharedMap<Name, Arc<Alarm>>,
    /// The state of each alarm that has ever fired. It changes without a revision, as the log does.
    pub alarm_states: SharedMap<Name, Arc<alarm::AlarmStatus>>,
    /// The alarm log, by record number.
    pub alarm_log: SharedMap<u64, Arc<alarm::AlarmLogEntry>>,
    /// Notifiers by name.
    pub notifiers: SharedMap<Name, Arc<Notifier>>,
    /// Silences by name.
    pub silences: SharedMap<Name, Arc<Silence>>,
    /// Users by name.
    pub users: SharedMap<Name, Arc<User>>,
    /// Teams by name.
    pub teams: SharedMap<Name, Arc<Team>>,
    /// Policies by name, without the built-in ones ([`crate::auth::access::shipped`]).
    pub policies: SharedMap<Name, Arc<Policy>>,
    /// Keys of the users.
    pub keys: SharedMap<KeyId, Arc<Key>>,
    /// Accounts by number, without the default one.
    pub accounts: SharedMap<Name, Arc<Account>>,
    /// Collaborators by name.
    pub collaborators: SharedMap<Name, Arc<Collaborator>>,
    /// The whole catalog, if this catalog is the view of one account.
    pub whole: Option<FullCatalog>,
    /// The groups of the queues and subscriptions.
    pub placement: Placement,
    /// Which nodes hold the groups. Not part of an account's view.
    pub layout: Arc<crate::admin::layout::Layout>,
    /// The restore and the hold, as stored. Not part of an account's view.
    pub recovery: crate::admin::recovery::Recovery,
    /// The scrubs. Not part of an account's view.
    pub scrubs: Arc<crate::admin::scrub::Scrubs>,
    /// The index of references to queues and topics.
    pub uses: Uses,
    /// The resource counts of each account.
    pub sizes: Sizes,
    /// The former subscriptions, in order: the last [`crate::limit::FORMER_SUBSCRIPTIONS_MAX`], and
    /// the whole ones for as long as events of their time can be retained.
    pub archived_subscriptions: SharedMap<u64, Arc<FormerSubscription>>,
    /// The whole ones among them, by account. Not part of an account's view.
    pub archive_use: ArchiveUse,
    /// The changes of routing, of all accounts even in the view of one.
    pub changes: Changes,
}

/// The whole catalog behind an account's view.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FullCatalog {
    /// The account.
    pub account: account::Account,
    /// All accounts together.
    pub catalog: Arc<Catalog>,
}

impl Catalog {
    /// Whether `feature` is on: every member of the cluster supports it.
    #[must_use]
    pub fn has(&self, feature: Feature) -> bool {
        self.version.has(feature)
    }

    /// The subscriptions of a topic at `revision`, by name: those unchanged since, and the former
    /// ones that are still stored. `route` is the current topic, if it still exists.
    #[must_use]
    pub fn subscriptions_at<'t>(
        &'t self,
        topic: TopicId,
        route: Option<&'t TopicRoute>,
        revision: Revision,
    ) -> BTreeMap<&'t Name, &'t Subscription> {
        let present = route
            .into_iter()
            .flat_map(|route| route.subscriptions.values());
        let former = self.archived_subscriptions.values();
        let former = former.filter(|former| former.topic == topic && revision < former.until);

        // The close of a change keeps the version, so several can match. The oldest comes last.
        present
            .map(|subscription| &**subscription)
            .chain(former.rev().map(|former| &former.subscription))
            .filter(|subscription| subscription.settings.version <= revision)
            .map(|subscription| (&subscription.name, subscription))
            .collect()
    }

    /// The silence that covers an alarm and an object at this time. `object` is the name in the
    /// alarm's account. Each account has its own silences.
    #[must_use]
    pub fn silence_of(&self, alarm: &Name, object: &str, at: Timestamp) -> Option<&Arc<Silence>> {
        let (account, alarm) = account::Account::split(alarm.as_str());
        let silences = self.silences.values();
        let mut in_account = silences.filter(|silence| silence.name.account() == account);
        in_account.find(|silence| silence.settings.config.covers(alarm, object, at))
    }

    /// The policies of a user, with those of the user's teams.
    pub fn policies_of<'t>(&'t self, user: &'t UserConfig) -> impl Iterator<Item = &'t Name> {
        let teams = user.teams.iter().filter_map(|name| self.teams.get(name));
        let theirs = teams.flat_map(|team| &team.settings.config.policies);
        user.policies.iter().chain(theirs)
    }

    /// The policy of the queue or topic that `access` targets. A subscription uses its topic's.
    #[must_use]
    pub fn policy_for(&self, access: &AccessRequest<'_>) -> Option<&ResourcePolicyConfig> {
        let name = access.owner.full(&access.name);
        let of_topic = |name: &str| self.topics.get(name)?.topic.policy.as_ref();
        let policy = match access.kind {
            Kind::Queue => self.queues.get(&*name)?.policy.as_ref(),
            Kind::Topic => of_topic(&name),
            Kind::Subscription => of_topic(name.split('/').next()?),
            _ => None,
        };
        Some(&policy?.settings.config)
    }

    /// The queue or partition with this id.
    #[must_use]
    pub fn queue(&self, id: QueueId) -> Option<&Arc<Queue>> {
        let whole = self.whole_queue(id)?;
        let mut others = whole.partitioning.others.iter();
        others.find(|partition| partition.id == id).or(Some(whole))
    }

    /// The queue that has this id, or that has a partition with this id.
    #[must_use]
    pub fn whole_queue(&self, id: QueueId) -> Option<&Arc<Queue>> {
        let name = self.queue_names.get(&id)?;
        match &self.whole {
            Some(whole) => self.queues.get(&name.short(whole.account)),
            None => self.queues.get(name),
        }
    }

    /// The queues that need background work: pushes, or deletion when idle. Needs the whole
    /// catalog.
    pub fn tended_queues(&self) -> impl Iterator<Item = &Arc<Queue>> {
        let names = self.uses.tended();
        names.filter_map(|name| self.queues.get(name))
    }

    /// The queues with `transactions` in the account of a full name. Needs the whole catalog.
    pub fn transaction_queues(&self, of: &Name) -> impl Iterator<Item = &Arc<Queue>> {
        self.uses
            .transactions_of(of.account())
            .filter_map(|name| self.queues.get(name))
    }

    /// The configuration of an account; the default one has none.
    #[must_use]
    pub fn account(&self, account: account::Account) -> Option<&AccountConfig> {
        if self.accounts.is_empty() || account.is_default() {
            return None;
        }
        let stored = self.accounts.get(account.to_string().as_str())?;
        Some(&stored.settings.config)
    }

    /// Whether a subscription or another queue refers to a queue.
    #[must_use]
    pub fn is_used(&self, queue: &Name) -> bool {
        match &self.whole {
            Some(whole) => whole.catalog.uses.has_queue(&queue.full(whole.account)),
            None => self.uses.has_queue(queue),
        }
    }

    /// The keys of a user.
    pub fn keys_of<'t>(&'t self, user: &'t str) -> impl Iterator<Item = &'t Arc<Key>> {
        self.keys
            .values()
            .filter(move |key| key.user.as_str() == user)
    }

    /// The plugin version that a binding names.
    #[must_use]
    pub fn plugin(&self, name: &Name, version: &str) -> Option<&Arc<PluginVersion>> {
        self.plugins.get(&(name.clone(), version.to_owned()))
    }
}
