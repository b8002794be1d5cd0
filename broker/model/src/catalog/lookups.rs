//! The lookups of the catalog, and the stages that pin them.

use std::sync::Arc;

use serde::Serialize;
use utoipa::ToSchema;

use super::{Catalog, Subscription, Topic};
use crate::base::account::Account;
use crate::base::name::Name;
use crate::base::refusal::Refusal;
use crate::config::canary::Canary;
use crate::config::lookup::LookupVersion;
use crate::config::pipeline::PluginBinding;
use crate::limit;

/// What the lookups of one account take.
#[derive(Clone, Copy, Debug)]
pub struct LookupUsage {
    /// The number of stored versions.
    pub versions: usize,
    /// Their bytes.
    pub bytes: u64,
    /// The limit of the bytes.
    pub bytes_max: u64,
}

impl LookupUsage {
    /// Refuses a new version of so many bytes if it does not fit.
    ///
    /// # Errors
    /// `limit_reached`.
    pub fn check_room(self, new_bytes: u64) -> Result<(), Refusal> {
        if self.bytes + new_bytes <= self.bytes_max {
            return Ok(());
        }
        let (what, max) = match self.bytes_max {
            limit::ACCOUNT_LOOKUP_BYTES_MAX => ("MiB of stored lookups", self.bytes_max >> 20),
            own => ("bytes of stored lookups (`lookup_bytes`)", own),
        };
        Err(Refusal::LimitReached(what.to_owned(), max))
    }
}

impl Catalog {
    /// Returns the total size of an account's lookups. Call it on the catalog of all accounts.
    #[must_use]
    pub fn lookup_usage(&self, account: Account) -> LookupUsage {
        let stored = self.lookups.values();
        let own = stored.filter(|stored| stored.name.account().unwrap_or_default() == account);
        let sizes = Vec::from_iter(own.map(|stored| stored.bytes));

        let config = self.account(account);
        let own_max = config.and_then(|config| config.limits.lookup_bytes);
        LookupUsage {
            versions: sizes.len(),
            bytes: sizes.iter().sum(),
            bytes_max: own_max
                .unwrap_or(u64::MAX)
                .min(limit::ACCOUNT_LOOKUP_BYTES_MAX),
        }
    }
}

/// Why a subscription or an admission pins a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum PinRole {
    /// The routing in force uses it.
    Current,
    /// A canary, a shadow or the new side of a change on trial uses it.
    Trial,
    /// An earlier routing uses it, for its timers, its cursor or a rollback.
    Kept,
}

/// A subscription or an admission that pins one version of a lookup.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LookupUse<'c> {
    /// The lookup, without an account number.
    pub lookup: &'c Name,
    /// The pinned version.
    pub version: &'c str,
    /// Why it is pinned.
    pub role: PinRole,
    /// The topic.
    pub topic: &'c Name,
    /// The subscription; `None` for the topic's admission.
    pub subscription: Option<&'c Name>,
    /// The link that owns the subscription.
    pub link: Option<&'c Name>,
}

impl Catalog {
    /// One version of a lookup.
    #[must_use]
    pub fn lookup(&self, name: &Name, version: &str) -> Option<&Arc<LookupVersion>> {
        self.lookups.get(&(name.clone(), version.to_owned()))
    }

    /// All versions of a lookup.
    pub fn lookup_versions<'c>(
        &'c self,
        name: &'c Name,
    ) -> impl Iterator<Item = &'c Arc<LookupVersion>> {
        self.lookups
            .range((name.clone(), String::new())..)
            .map(|(_, version)| version)
            .take_while(move |version| version.name == *name)
    }

    /// The versions that a stage pins.
    ///
    /// # Errors
    /// `lookup_not_found`.
    pub fn lookups_of(&self, stage: &PluginBinding) -> Result<Vec<&Arc<LookupVersion>>, Refusal> {
        stage
            .pins()
            .map(|key| {
                let missing = || Refusal::LookupNotFound(format!("{}@{}", key.0, key.1));
                self.lookups.get(&key).ok_or_else(missing)
            })
            .collect()
    }

    /// The versions that any stage pins. Needs the whole catalog.
    pub fn pinned_lookups(&self) -> impl Iterator<Item = &Arc<LookupVersion>> {
        self.uses.lookups().filter_map(|key| self.lookups.get(key))
    }

    /// Checks that a stage's plugin and lookups exist.
    ///
    /// # Errors
    /// `plugin_not_found` or `lookup_not_found`.
    pub fn check_stage_exists(&self, stage: &PluginBinding) -> Result<(), Refusal> {
        if self.plugin(&stage.name, &stage.version).is_none() {
            return Err(Refusal::PluginNotFound(stage.to_string()));
        }
        self.lookups_of(stage).map(drop)
    }

    /// Finds a secret lookup of which `new` pins another version than `old`.
    #[must_use]
    pub fn replaced_secret(&self, old: &[PluginBinding], new: &[PluginBinding]) -> Option<Name> {
        let old_pins = Vec::from_iter(old.iter().flat_map(PluginBinding::pins));
        let mut added_pins = new
            .iter()
            .flat_map(PluginBinding::pins)
            .filter(|pin| !old_pins.contains(pin));

        let (name, _) = added_pins.find(|pin| {
            let had_lookup = old_pins.iter().any(|(name, _)| *name == pin.0);
            had_lookup
                && self
                    .lookups
                    .get(pin)
                    .is_some_and(|lookup| lookup.is_secret())
        })?;
        Some(name)
    }

    /// The versions that a user pinned before the one in `usage`, and that a rollback would need.
    /// One that a rollback has restored has two: the one rolled back, and its own predecessor.
    #[must_use]
    pub fn previous_pins<'c>(&'c self, usage: &LookupUse<'c>) -> Vec<&'c str> {
        let history = self
            .topics
            .get(usage.topic)
            .and_then(|route| match usage.subscription {
                Some(name) => Some(&route.subscriptions.get(name)?.deployments),
                None => Some(&route.topic.deployments),
            });
        let deployments = history.into_iter().flat_map(|history| history.iter().rev());
        let stages = deployments.flat_map(|deployment| deployment.pipeline.iter());
        let pins = stages.filter_map(|stage| stage.lookups.get(usage.lookup));

        let mut newest_first = vec![usage.version];
        newest_first.extend(pins.map(String::as_str));
        newest_first.dedup();
        newest_first
            .array_windows()
            .filter_map(|[later, earlier]| (*later == usage.version).then_some(*earlier))
            .take(2)
            .collect()
    }

    /// Every use of a lookup, by lookup and version. A user has each version once, with its most
    /// important role.
    #[must_use]
    pub fn lookup_uses(&self) -> Vec<LookupUse<'_>> {
        let mut uses = Vec::new();
        if self.lookups.is_empty() {
            return uses;
        }

        for route in self.topics.values() {
            add_uses(&mut uses, &route.topic, None);
            for subscription in route.subscriptions.values() {
                add_uses(&mut uses, &route.topic, Some(subscription));
            }
        }
        uses.sort();
        uses
    }
}

/// Adds the uses of one subscription, or of the topic's admission.
fn add_uses<'c>(
    uses: &mut Vec<LookupUse<'c>>,
    topic: &'c Topic,
    subscription: Option<&'c Subscription>,
) {
    let stages = match subscription {
        Some(subscription) => StagesByRole::of_subscription(subscription),
        None => StagesByRole::of_admission(topic),
    };

    let first = uses.len();
    for (role, stage) in stages.iter() {
        for (lookup, version) in &stage.lookups {
            let is_known = uses[first..]
                .iter()
                .any(|listed| listed.lookup == lookup && listed.version == version);
            if !is_known {
                uses.push(LookupUse {
                    lookup,
                    version,
                    role,
                    topic: &topic.name,
                    subscription: subscription.map(|subscription| &subscription.name),
                    link: subscription.and_then(|subscription| subscription.owner.as_ref()),
                });
            }
        }
    }
}

/// The stages of one subscription or admission.
struct StagesByRole<'c> {
    stored: &'c [PluginBinding],
    /// A dormant resource stores stages that are not in force.
    stored_role: PinRole,
    canary: Option<&'c Canary>,
    /// All that can run, including those above.
    in_use: Vec<&'c PluginBinding>,
}

impl<'c> StagesByRole<'c> {
    fn of_subscription(subscription: &'c Subscription) -> Self {
        let config = &subscription.settings.config;
        let membership = subscription.membership.as_ref();
        let is_on_trial = membership.is_some_and(|member| member.is_on_trial());
        Self {
            stored: config.stages(),
            stored_role: stored_role(subscription.is_dormant(), is_on_trial),
            canary: config.canary.as_ref(),
            in_use: subscription.plugins_in_use().collect(),
        }
    }

    fn of_admission(topic: &'c Topic) -> Self {
        let config = &topic.settings.config;
        Self {
            stored: config.stages(),
            stored_role: stored_role(topic.is_dormant(), topic.is_on_trial()),
            canary: config.admission_canary.as_ref(),
            in_use: topic.plugins_in_use().collect(),
        }
    }

    /// The stages with their roles, the most important first.
    fn iter(&self) -> impl Iterator<Item = (PinRole, &'c PluginBinding)> {
        let stored = self.stored.iter().map(|stage| (self.stored_role, stage));
        let on_trial = self.canary.into_iter().flat_map(Canary::stages);
        stored
            .chain(on_trial.map(|stage| (PinRole::Trial, stage)))
            .chain(self.in_use.iter().map(|stage| (PinRole::Kept, *stage)))
    }
}

fn stored_role(is_dormant: bool, is_on_trial: bool) -> PinRole {
    match (is_dormant, is_on_trial) {
        (false, _) => PinRole::Current,
        (true, true) => PinRole::Trial,
        (true, false) => PinRole::Kept,
    }
}
