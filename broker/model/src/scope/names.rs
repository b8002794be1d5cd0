//! [`Names`]: converts the names in commands and catalog resources between full and short forms.

use std::sync::Arc;

use crate::auth::access::{PolicyConfig, PolicyOwner, shipped};
use crate::auth::user::{AccountConfig, CollaboratorConfig, Key, TeamConfig, UserConfig};
use crate::base::account::Account;
use crate::base::name::Name;
use crate::catalog::{
    FormerSubscription, Named, Ownership, Queue, Subscription, Topic, TopicRoute,
};
use crate::config::admission::Admission;
use crate::config::link::LinkConfig;
use crate::config::lookup::LookupVersion;
use crate::config::plugin::PluginVersion;
use crate::config::queue::QueueConfig;
use crate::config::routing::Routing;
use crate::config::schedule::ScheduleConfig;
use crate::config::subscription::{
    Canary, Destination, Destinations, PluginBinding, SubscriptionConfig,
};
use crate::config::topic::TopicConfig;
use crate::log::command::{CatalogCommand, OpenChange};
use crate::log::outcome::Outcome;
use crate::observe::alarm::{AlarmConfig, AlarmStatus, NotifierConfig, Record, SilenceConfig};
use crate::rollout::change::{MemberConfig, MemberName, Membership, OtherSide};
use crate::rollout::deployment::Deployment;
use crate::rollout::version::Versions;
use crate::{NamedConfig, for_each_named};

/// The role of a name, which determines the accounts that it may belong to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A resource of the account.
    Own,
    /// A policy of the account, or a built-in one.
    Policy,
    /// A resource of any account.
    Any,
    /// A part of another resource, such as a topic's subscription. It never has an account prefix.
    Part,
}

/// A name of another account was used where that is not allowed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} belongs to another account: only resources of the same account can be named here")]
pub struct Foreign(pub Name);

/// A visitor that may change a name.
type Change<'c> = &'c mut dyn FnMut(Role, &mut Name);

/// A value that contains names of catalog resources.
pub trait Names {
    /// Calls `change` on each name.
    fn names(&mut self, change: Change<'_>);
}

impl Account {
    /// Replaces the names that were used in this account by the full names of the catalog.
    ///
    /// # Errors
    /// [`Foreign`]. Some names may have been changed already.
    pub fn expand(self, said: &mut impl Names) -> Result<(), Foreign> {
        let mut foreign = None;
        said.names(&mut |role, name| {
            let account = name.account();
            let is_own = account.is_none_or(|it| it == self);
            match role {
                Role::Part if account.is_none() => {}
                Role::Policy if shipped().contains_key(name.as_str()) => {}
                Role::Own | Role::Policy if is_own => *name = name.full(self),
                Role::Any => *name = name.full(self),
                Role::Own | Role::Policy | Role::Part => {
                    foreign.get_or_insert_with(|| name.clone());
                }
            }
        });
        foreign.map_or(Ok(()), |name| Err(Foreign(name)))
    }

    /// Replaces full names by the names that this account uses.
    pub fn shorten(self, thing: &mut impl Names) {
        thing.names(&mut |role, name| match role {
            Role::Part => {}
            Role::Policy if shipped().contains_key(name.as_str()) => {}
            Role::Own | Role::Policy | Role::Any => *name = name.short(self),
        });
    }
}

macro_rules! nameless {
    ($($config:ty),*) => {$(
        impl Names for $config {
            fn names(&mut self, _change: Change<'_>) {}
        }
    )*};
}

// Patterns specify their account themselves.
nameless!(AccountConfig, PolicyConfig, SilenceConfig);
// Alarms already use their account's names for resources.
nameless!(AlarmStatus);

impl Names for AlarmConfig {
    fn names(&mut self, change: Change<'_>) {
        let notifiers = self.notify.iter_mut();
        notifiers.for_each(|name| change(Role::Own, name));
    }
}

impl Names for NotifierConfig {
    fn names(&mut self, change: Change<'_>) {
        let places = self.topic.iter_mut().chain(&mut self.queue);
        places.for_each(|name| change(Role::Own, name));
    }
}

/// The alarm's object keeps the name that it has in the account.
impl Names for Record {
    fn names(&mut self, change: Change<'_>) {
        change(Role::Own, &mut self.alarm);
        self.rule.names(change);
        let notifiers = self.telling.iter_mut();
        notifiers.for_each(|telling| change(Role::Own, &mut telling.notifier));
    }
}

impl Names for QueueConfig {
    fn names(&mut self, change: Change<'_>) {
        let sources = self.dead_letter_sources.iter_mut().flatten();
        let dead_letter = self.dead_letter.iter_mut().map(|it| &mut it.queue);
        (sources.chain(dead_letter)).for_each(|name| change(Role::Own, name));
    }
}

impl Names for ScheduleConfig {
    fn names(&mut self, change: Change<'_>) {
        let (Destination::Queue(name) | Destination::Topic(name)) = &mut self.to;
        change(Role::Own, name);
    }
}

impl Names for LinkConfig {
    fn names(&mut self, change: Change<'_>) {
        let (Destination::Queue(name) | Destination::Topic(name)) = &mut self.local;
        self.dead_letter
            .iter_mut()
            .chain([name])
            .for_each(|name| change(Role::Own, name));
        self.plugins.iter_mut().for_each(|it| it.names(change));
    }
}

impl Names for UserConfig {
    fn names(&mut self, change: Change<'_>) {
        let policies = self.policies.iter_mut();
        policies.for_each(|name| change(Role::Policy, name));
        self.teams
            .iter_mut()
            .for_each(|name| change(Role::Own, name));
    }
}

impl Names for CollaboratorConfig {
    fn names(&mut self, change: Change<'_>) {
        self.0.names(change);
    }
}

impl Names for TeamConfig {
    fn names(&mut self, change: Change<'_>) {
        let policies = self.policies.iter_mut();
        policies.for_each(|name| change(Role::Policy, name));
    }
}

impl Names for Destinations {
    fn names(&mut self, change: Change<'_>) {
        match self {
            Self::Queue(name) => change(Role::Any, name),
            Self::Topic(name) => change(Role::Own, name),
            Self::Destinations(all) => {
                for (label, to) in all {
                    change(Role::Part, &mut label.clone());
                    match to {
                        Destination::Queue(name) => change(Role::Any, name),
                        Destination::Topic(name) => change(Role::Own, name),
                    }
                }
            }
        }
    }
}

impl Names for PluginBinding {
    fn names(&mut self, change: Change<'_>) {
        change(Role::Own, &mut self.name);
    }
}

impl Names for TopicConfig {
    fn names(&mut self, change: Change<'_>) {
        let admission = self.admission.iter_mut();
        (admission.flat_map(Admission::stages_mut)).for_each(|plugin| plugin.names(change));
        let canary = self.admission_canary.iter_mut();
        (canary.flat_map(Canary::stages_mut)).for_each(|plugin| plugin.names(change));
    }
}

impl Names for SubscriptionConfig {
    fn names(&mut self, change: Change<'_>) {
        let plugins = self.all_plugins_mut();
        plugins.for_each(|plugin| plugin.names(change));
        let notification = self.notification.iter_mut();
        let dead_letter = notification.flat_map(|it| &mut it.dead_letter);
        dead_letter.for_each(|name| change(Role::Own, name));
        // Written out, since `Destinations` has a method `names` of its own.
        Names::names(&mut self.to, change);
        let canary = self.canary.iter_mut().flat_map(|it| &mut it.to);
        canary.for_each(|to| Names::names(to, change));
    }
}

impl Names for Deployment {
    fn names(&mut self, change: Change<'_>) {
        let by = self.by.iter_mut().flat_map(|by| &mut by.user);
        by.for_each(|user| change(Role::Any, user));
        let canary = self.canary.iter_mut().flat_map(Canary::stages_mut);
        let plugins = self.pipeline.iter_mut().chain(canary);
        plugins.for_each(|plugin| plugin.names(change));
        let canary = self.canary.iter_mut().flat_map(|it| &mut it.to);
        let destinations = self
            .to
            .iter_mut()
            .chain(&mut self.previous_to)
            .chain(canary);
        destinations.for_each(|to| Names::names(to, change));
    }
}

impl Names for Routing {
    fn names(&mut self, change: Change<'_>) {
        self.stages
            .iter_mut()
            .for_each(|plugin| plugin.names(change));
        self.to.iter_mut().for_each(|to| Names::names(to, change));
    }
}

impl Names for Versions {
    fn names(&mut self, change: Change<'_>) {
        self.kept
            .iter_mut()
            .for_each(|version| version.routing.names(change));
    }
}

impl Names for Option<Arc<Membership>> {
    fn names(&mut self, change: Change<'_>) {
        if let Some(member) = self
            && let OtherSide::Present(rules) = &mut Arc::make_mut(member).other
        {
            rules.version.names(change);
        }
    }
}

impl Names for MemberName {
    fn names(&mut self, change: Change<'_>) {
        change(Role::Own, &mut self.topic);
        self.subscription
            .iter_mut()
            .for_each(|name| change(Role::Part, name));
    }
}

impl Names for MemberConfig {
    fn names(&mut self, change: Change<'_>) {
        match self {
            Self::Topic(config) => config.names(change),
            Self::Subscription(config) => config.names(change),
        }
    }
}

impl Names for OpenChange {
    fn names(&mut self, change: Change<'_>) {
        for write in &mut self.writes {
            write.name.names(change);
            write
                .config
                .iter_mut()
                .for_each(|config| config.names(change));
        }
        self.hand_over
            .iter_mut()
            .for_each(|name| name.names(change));
    }
}

impl<C: Names> Names for Named<C> {
    fn names(&mut self, change: Change<'_>) {
        change(Role::Own, &mut self.name);
        self.settings.config.names(change);
    }
}

impl Names for Subscription {
    fn names(&mut self, change: Change<'_>) {
        change(Role::Part, &mut self.name);
        if let Some(owner) = &mut self.owner {
            change(Role::Own, owner);
        }
        self.settings.config.names(change);
        let deployments = self.deployments.iter_mut();
        deployments.for_each(|deployment| deployment.names(change));
        self.versions.names(change);
        self.membership.names(change);
    }
}

impl Names for FormerSubscription {
    fn names(&mut self, change: Change<'_>) {
        self.subscription.names(change);
    }
}

impl Names for Topic {
    fn names(&mut self, change: Change<'_>) {
        change(Role::Own, &mut self.name);
        self.settings.config.names(change);
        let deployments = self.deployments.iter_mut();
        deployments.for_each(|deployment| deployment.names(change));
        self.versions.names(change);
        self.membership.names(change);
        if let Some(policy) = &mut self.policy {
            change(Role::Own, &mut Arc::make_mut(policy).name);
        }
    }
}

impl Names for TopicRoute {
    fn names(&mut self, change: Change<'_>) {
        Arc::make_mut(&mut self.topic).names(change);
        let all = std::mem::take(&mut self.subscriptions);
        self.subscriptions = all
            .into_iter()
            .map(|(name, mut one)| {
                Arc::make_mut(&mut one).names(change);
                (name, one)
            })
            .collect();
    }
}

impl Names for Queue {
    fn names(&mut self, change: Change<'_>) {
        for partition in &mut self.partitioning.others {
            Arc::make_mut(partition).names(change);
        }
        change(Role::Own, &mut self.name);
        if let Some(owner) = &mut self.owner {
            change(Role::Own, owner);
        }
        self.settings.config.names(change);
        if let Some(policy) = &mut self.policy {
            change(Role::Own, &mut Arc::make_mut(policy).name);
        }
    }
}

impl Names for PluginVersion {
    fn names(&mut self, change: Change<'_>) {
        change(Role::Own, &mut self.name);
    }
}

impl Names for LookupVersion {
    fn names(&mut self, change: Change<'_>) {
        change(Role::Own, &mut self.name);
    }
}

impl Names for Key {
    fn names(&mut self, change: Change<'_>) {
        change(Role::Own, &mut self.user);
    }
}

impl Names for PolicyOwner {
    fn names(&mut self, change: Change<'_>) {
        let (Self::Queue(name) | Self::Topic(name)) = self;
        change(Role::Own, name);
    }
}

/// Visits the names in a put.
fn with_config(name: &mut Name, config: &mut impl Names, change: Change<'_>) {
    change(Role::Own, name);
    config.names(change);
}

impl Names for CatalogCommand {
    fn names(&mut self, change: Change<'_>) {
        use CatalogCommand as C;
        match self {
            C::DeleteTopic { name, .. }
            | C::DeleteQueue { name, .. }
            | C::MoveQueue { name, .. }
            | C::DeletePlugin { name, .. }
            | C::DeleteLookup { name, .. }
            | C::DeleteSchedule { name, .. }
            | C::DeleteLink { name, .. }
            | C::DeleteAlarm { name, .. }
            | C::DeleteNotifier { name, .. }
            | C::TestNotifier { name }
            | C::DeleteSilence { name, .. }
            | C::DeleteUser { name, .. }
            | C::DeleteTeam { name, .. }
            | C::DeletePolicy { name, .. }
            | C::DeleteCollaborator { name, .. }
            | C::AddKey { user: name, .. }
            | C::DeleteKey { user: name, .. }
            | C::EndTelling { notifier: name, .. } => change(Role::Own, name),
            C::PutTopic { name, config, .. } => with_config(name, config, change),
            C::PutQueue { name, config, .. } => with_config(name, config, change),
            C::PutSchedule { name, config, .. } => with_config(name, config, change),
            C::PutLink { name, config, .. } => with_config(name, config, change),
            C::PutAlarm { name, config, .. } => with_config(name, config, change),
            C::PutNotifier { name, config, .. } => with_config(name, config, change),
            C::PutSilence { name, config, .. } => with_config(name, config, change),
            C::PutUser { name, config, .. } => with_config(name, config, change),
            C::PutTeam { name, config, .. } => with_config(name, config, change),
            C::PutPolicy { name, config, .. } => with_config(name, config, change),
            C::PutCollaborator { name, config, .. } => with_config(name, config, change),
            C::PutSubscription {
                topic,
                name,
                config,
                ..
            } => {
                change(Role::Own, topic);
                change(Role::Part, name);
                config.names(change);
            }
            C::DeleteSubscription { topic, name, .. } | C::ReleaseVersions { topic, name, .. } => {
                change(Role::Own, topic);
                change(Role::Part, name);
            }
            C::OpenChange(open) => open.names(change),
            C::PutPlugin { version } => version.names(change),
            C::PutLookup { version, .. } => version.names(change),
            C::PutResourcePolicy { of, .. } | C::DeleteResourcePolicy { of, .. } => {
                of.names(change);
            }
            C::PutAccount { name, .. } | C::DeleteAccount { name, .. } => change(Role::Part, name),
            // An actor has a full name in every account.
            C::By { command, .. } | C::Before { command, .. } | C::ForProject { command, .. } => {
                command.names(change);
            }
            C::Forget { .. }
            | C::RaiseVersion { .. }
            | C::StartAtVersion { .. }
            | C::SetLayout(_)
            | C::RaisePartitions { .. }
            | C::EndRaise { .. }
            | C::Hold { .. }
            | C::Move { .. }
            | C::Leave { .. }
            | C::EndMove { .. }
            | C::NoteAlarm(_)
            | C::UpdateChange(_)
            | C::PutPart { .. }
            | C::Note { .. } => {}
        }
    }
}

/// The result of a catalog change.
impl Names for Outcome {
    fn names(&mut self, change: Change<'_>) {
        macro_rules! show {
            ($thing:ident) => {
                Arc::make_mut($thing).names(change)
            };
        }
        match self {
            Self::Topic { topic, .. } => show!(topic),
            Self::Subscription { subscription, .. } => show!(subscription),
            Self::Queue { queue, .. } => show!(queue),
            Self::Plugin { version, .. } => show!(version),
            Self::Lookup { version, .. } => show!(version),
            Self::Key { key } => show!(key),
            Self::ResourcePolicy { policy, .. } => {
                change(Role::Own, &mut Arc::make_mut(policy).name);
            }
            _ => {
                for_each_named!(C => if let Some(named) = C::in_outcome(self)
                    && C::OWNERSHIP != Ownership::Broker
                {
                    show!(named);
                });
            }
        }
    }
}
