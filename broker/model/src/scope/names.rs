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
use crate::observe::alarm::{
    AlarmConfig, AlarmLogEntry, AlarmStatus, NotifierConfig, SilenceConfig,
};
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
    pub fn expand(self, value: &mut impl Names) -> Result<(), Foreign> {
        let mut first_foreign = None;
        value.names(&mut |role, name| {
            let account = name.account();
            let is_own = account.is_none_or(|account| account == self);
            match role {
                Role::Part if account.is_none() => {}
                Role::Policy if shipped().contains_key(name.as_str()) => {}
                Role::Own | Role::Policy if is_own => *name = name.full(self),
                Role::Any => *name = name.full(self),
                Role::Own | Role::Policy | Role::Part => {
                    first_foreign.get_or_insert_with(|| name.clone());
                }
            }
        });

        match first_foreign {
            Some(name) => Err(Foreign(name)),
            None => Ok(()),
        }
    }

    /// Replaces full names by the names that this account uses.
    pub fn shorten(self, value: &mut impl Names) {
        value.names(&mut |role, name| match role {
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
        for notifier in &mut self.notify {
            change(Role::Own, notifier);
        }
    }
}

impl Names for NotifierConfig {
    fn names(&mut self, change: Change<'_>) {
        for destination in self.topic.iter_mut().chain(&mut self.queue) {
            change(Role::Own, destination);
        }
    }
}

/// The alarm's object keeps the name that it has in the account.
impl Names for AlarmLogEntry {
    fn names(&mut self, change: Change<'_>) {
        change(Role::Own, &mut self.alarm);
        self.rule.names(change);
        for notification in &mut self.notifications {
            change(Role::Own, &mut notification.notifier);
        }
    }
}

impl Names for QueueConfig {
    fn names(&mut self, change: Change<'_>) {
        for source in self.dead_letter_sources.iter_mut().flatten() {
            change(Role::Own, source);
        }
        if let Some(rule) = &mut self.dead_letter {
            change(Role::Own, &mut rule.queue);
        }
        if let Some(push) = &mut self.push {
            let reply_topic = push.reply.as_mut().map(|reply| &mut reply.topic);
            for topic in push.topic.iter_mut().chain(reply_topic) {
                change(Role::Own, topic);
            }
        }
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
        if let Some(queue) = &mut self.dead_letter {
            change(Role::Own, queue);
        }
        let (Destination::Queue(local) | Destination::Topic(local)) = &mut self.local;
        change(Role::Own, local);
        visit_each(self.plugins.iter_mut(), change);
    }
}

impl Names for UserConfig {
    fn names(&mut self, change: Change<'_>) {
        for policy in &mut self.policies {
            change(Role::Policy, policy);
        }
        for team in &mut self.teams {
            change(Role::Own, team);
        }
    }
}

impl Names for CollaboratorConfig {
    fn names(&mut self, change: Change<'_>) {
        self.0.names(change);
    }
}

impl Names for TeamConfig {
    fn names(&mut self, change: Change<'_>) {
        for policy in &mut self.policies {
            change(Role::Policy, policy);
        }
    }
}

impl Names for Destinations {
    fn names(&mut self, change: Change<'_>) {
        match self {
            Self::Queue(name) => change(Role::Any, name),
            Self::Topic(name) => change(Role::Own, name),
            Self::Destinations(destinations) => {
                for (label, to) in destinations {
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
        visit_each(
            self.admission.iter_mut().flat_map(Admission::stages_mut),
            change,
        );
        visit_each(
            self.admission_canary
                .iter_mut()
                .flat_map(Canary::stages_mut),
            change,
        );
    }
}

impl Names for SubscriptionConfig {
    fn names(&mut self, change: Change<'_>) {
        visit_each(self.all_plugins_mut(), change);
        if let Some(notification) = &mut self.notification
            && let Some(queue) = &mut notification.dead_letter
        {
            change(Role::Own, queue);
        }

        // Written out, since `Destinations` has a method `names` of its own.
        Names::names(&mut self.to, change);
        visit_each(
            self.canary.iter_mut().flat_map(|canary| &mut canary.to),
            change,
        );
    }
}

impl Names for Deployment {
    fn names(&mut self, change: Change<'_>) {
        if let Some(actor) = &mut self.by
            && let Some(user) = &mut actor.user
        {
            change(Role::Any, user);
        }

        visit_each(self.pipeline.iter_mut(), change);
        visit_each(self.canary.iter_mut().flat_map(Canary::stages_mut), change);

        visit_each(&mut self.to, change);
        visit_each(&mut self.previous_to, change);
        visit_each(
            self.canary.iter_mut().flat_map(|canary| &mut canary.to),
            change,
        );
    }
}

impl Names for Routing {
    fn names(&mut self, change: Change<'_>) {
        visit_each(self.stages.iter_mut(), change);
        visit_each(&mut self.to, change);
    }
}

impl Names for Versions {
    fn names(&mut self, change: Change<'_>) {
        for version in &mut self.kept {
            version.routing.names(change);
        }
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
        if let Some(subscription) = &mut self.subscription {
            change(Role::Part, subscription);
        }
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
            visit_each(write.config.iter_mut(), change);
        }
        visit_each(&mut self.hand_over, change);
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
        visit_each(&mut self.deployments, change);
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
        visit_each(&mut self.deployments, change);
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

        for (name, mut subscription) in std::mem::take(&mut self.subscriptions) {
            Arc::make_mut(&mut subscription).names(change);
            self.subscriptions.insert(name, subscription);
        }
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

/// Visits the names in each of `values`.
fn visit_each<'v, T: Names + 'v>(values: impl IntoIterator<Item = &'v mut T>, change: Change<'_>) {
    for value in values {
        value.names(change);
    }
}

/// Visits the names in a put.
fn with_config(name: &mut Name, config: &mut impl Names, change: Change<'_>) {
    change(Role::Own, name);
    config.names(change);
}

impl Names for CatalogCommand {
    #[expect(clippy::too_many_lines, reason = "a table: one arm for each command")]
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
            | C::Scrub(_)
            | C::Move { .. }
            | C::Leave { .. }
            | C::EndMove { .. }
            | C::NoteAlarm(_)
            | C::UpdateChange(_)
            | C::PutPart { .. }
            | C::NoteRedo(_)
            | C::NoteErasure(_)
            | C::Note { .. } => {}
        }
    }
}

/// The result of a catalog change.
impl Names for Outcome {
    fn names(&mut self, change: Change<'_>) {
        macro_rules! show {
            ($resource:ident) => {
                Arc::make_mut($resource).names(change)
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
