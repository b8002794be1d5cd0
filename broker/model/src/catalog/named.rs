//! The declaration of the named resources: those that are only a name and a configuration.
//!
//! Every list of these kinds, in this crate and in others, is generated from [`named_resources`].

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{SharedMap, Versioned};
use crate::auth::access::shipped;
use crate::base::encoding::json_text;
use crate::{Name, Revision, Timestamp};

/// Invokes the macro `$with` on `$arguments` and the table of named resources.
///
/// A row gives the resource's type and configuration. Its variants in `Outcome` and `Resource`
/// have the name of the type. The columns are:
///
/// - its field in that outcome, and its map in `Catalog`;
/// - the first byte of its row keys, which the machine checks against all others;
/// - its [`Ownership`], its limit, and the format feature that introduced it (`None` for format 1);
/// - its variants in `CatalogCommand` and `Refusal`;
/// - optionally, a function that returns the built-in resources, which are not stored.
#[macro_export]
macro_rules! named_resources {
    ($arguments:tt $($with:tt)+) => {
        $($with)+! { $arguments
            /// A schedule.
            Schedule(config::schedule::ScheduleConfig): schedule, schedules, b'C',
                BlocksAccount, SCHEDULES_MAX, None, PutSchedule, DeleteSchedule, ScheduleNotFound;
            /// A link.
            Link(config::link::LinkConfig): link, links, b']',
                Account, LINKS_MAX, Some(Feature::Links), PutLink, DeleteLink, LinkNotFound;
            /// An alarm.
            Alarm(observe::alarm::AlarmConfig): alarm, alarms, b'W',
                Account, ALARMS_MAX, None, PutAlarm, DeleteAlarm, AlarmNotFound;
            /// A notifier.
            Notifier(observe::alarm::NotifierConfig): notifier, notifiers, b'M',
                Account, NOTIFIERS_MAX, None, PutNotifier, DeleteNotifier, NotifierNotFound;
            /// A silence.
            Silence(observe::alarm::SilenceConfig): silence, silences, b'I',
                Account, SILENCES_MAX, None, PutSilence, DeleteSilence, SilenceNotFound;
            /// A user.
            User(auth::user::UserConfig): user, users, b'U',
                Account, USERS_MAX, None, PutUser, DeleteUser, UserNotFound;
            /// A team of users.
            Team(auth::user::TeamConfig): team, teams, b'G',
                Account, USERS_MAX, None, PutTeam, DeleteTeam, TeamNotFound;
            /// An account, under its number.
            Account(auth::user::AccountConfig): account, accounts, b'O',
                Broker, ACCOUNTS_MAX, None, PutAccount, DeleteAccount, AccountNotFound;
            /// The rights of a user of another account. The name is the number of the user's
            /// account, a dot, and the user: `123456789012.ann`.
            Collaborator(auth::user::CollaboratorConfig): collaborator, collaborators, b'J',
                Account, USERS_MAX, None, PutCollaborator, DeleteCollaborator, CollaboratorNotFound;
            /// A policy.
            Policy(auth::access::PolicyConfig): policy, policies, b'A',
                Account, USERS_MAX, None, PutPolicy, DeletePolicy, PolicyNotFound, shipped_policies;
        }
    };
}

/// Evaluates `$body` for each named resource, with `$config` as the type of its configuration, and
/// returns the values as an array.
#[macro_export]
macro_rules! for_each_named {
    ($config:ident => $body:expr) => {
        $crate::named_resources!([$config $body] $crate::for_each_named)
    };
    (
        [$config:ident $body:expr]
        $($(#[$doc:meta])* $name:ident($($path:ident)::+): $($rest:expr),+;)*
    ) => {
        [$({
            type $config = $crate::$($path)::+;
            $body
        }),*]
    };
}

macro_rules! aliases {
    ([] $($(#[$doc:meta])* $name:ident($($path:ident)::+): $($rest:expr),+;)*) => {
        $($(#[$doc])* pub type $name = Named<crate::$($path)::+>;)*
        json_text::texts!($($name),*);
    };
}

named_resources!([] aliases);

/// A resource that has a name and a configuration, and no other parts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Named<C> {
    /// The name, which starts with the account's number outside the default account.
    pub name: Name,
    /// The configuration and its version.
    pub settings: Versioned<C>,
}

/// All resources of a kind.
pub type ByName<C> = SharedMap<Name, Arc<Named<C>>>;

/// The owner of the resources of a kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ownership {
    /// The whole broker.
    Broker,
    /// An account. They are deleted with it.
    Account,
    /// An account, which cannot be deleted while it has any.
    BlocksAccount,
}

pub(crate) fn shipped_policies() -> impl Iterator<Item = (Name, Arc<Policy>)> {
    shipped().iter().filter_map(|(name, config)| {
        let settings = Versioned {
            version: Revision::default(),
            created_at: Timestamp::default(),
            updated_at: Timestamp::default(),
            config: config.clone(),
            project: None,
        };
        let name = Name::new(name).ok()?;
        Some((name.clone(), Arc::new(Policy { name, settings })))
    })
}
