//! Access control: actions, resources, and the policies that allow or deny access.

mod pattern;
mod policy;
mod resource_policy;
mod shipped;
#[cfg(test)]
mod tests;
mod void;

use std::borrow::Cow;
use std::fmt;
use std::net::IpAddr;

use crate::base::account::Account;

pub use pattern::{ActionPattern, ResourcePattern, TextPattern};
pub use policy::{Effect, PolicyConfig, Statement, allows};
pub use resource_policy::{
    ALL_TOPICS, PolicyOwner, Requester, ResourcePolicyConfig, ResourceStatement, decide,
    decide_across,
};
pub use shipped::shipped;

macro_rules! words {
    ($(#[$doc:meta])* $name:ident { $($(#[$about:meta])* $variant:ident = $word:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name {
            $($(#[$about])* $variant,)*
        }

        impl $name {
            /// All variants.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// Its name in a policy.
            #[must_use]
            pub const fn word(self) -> &'static str {
                match self {
                    $(Self::$variant => $word,)*
                }
            }
        }
    };
}

words! {
    /// An operation that a policy can allow or deny.
    Action {
        /// List resources of a kind.
        List = "list",
        /// Read configuration, counters or state.
        Get = "get",
        /// Create or change.
        Put = "put",
        /// Delete.
        Delete = "delete",
        /// Publish events to a topic.
        Publish = "publish",
        /// Send events to a queue.
        Send = "send",
        /// Lease messages.
        Receive = "receive",
        /// Acknowledge leased messages.
        Ack = "ack",
        /// Make leased messages ready again.
        Nack = "nack",
        /// Turn leased messages into dead letters.
        Reject = "reject",
        /// Change when leases expire.
        Extend = "extend",
        /// Read entries, parked events or retained events.
        Peek = "peek",
        /// Delete entries of a queue.
        Purge = "purge",
        /// Move dead letters, restore acked entries, or deliver parked events again.
        Redrive = "redrive",
        /// Drop parked events.
        Discard = "discard",
        /// Set the policy of a queue or topic.
        PutPolicy = "put_policy",
        /// Create a key for a user.
        CreateKey = "create_key",
        /// Delete a key of a user.
        DeleteKey = "delete_key",
        /// Bind a plugin or lookup to a subscription, or a notifier to an alarm.
        Use = "use",
        /// Check a component without storing it, or test a notifier.
        Check = "check",
        /// Add a node.
        AddMember = "add_member",
        /// Remove a node.
        RemoveMember = "remove_member",
        /// Transfer the leadership.
        Transfer = "transfer",
        /// Move a queue to another data group.
        MoveQueue = "move_queue",
        /// Take a backup: everything that the cluster holds.
        Backup = "backup",
        /// Delete retained events, parked events or messages for good, by their content.
        Erase = "erase",
    }
}

words! {
    /// A kind of resource.
    Kind {
        /// A topic.
        Topic = "topic",
        /// A subscription of a topic, called `TOPIC/SUBSCRIPTION`.
        Subscription = "subscription",
        /// A queue.
        Queue = "queue",
        /// A plugin.
        Plugin = "plugin",
        /// A lookup.
        Lookup = "lookup",
        /// A schedule.
        Schedule = "schedule",
        /// A link.
        Link = "link",
        /// An alarm.
        Alarm = "alarm",
        /// A notifier, which sends notifications of alarms.
        Notifier = "notifier",
        /// A silence of alarms.
        Silence = "silence",
        /// A user, with the keys of that user.
        User = "user",
        /// A team of users.
        Team = "team",
        /// A policy.
        Policy = "policy",
        /// A user of another account who has permissions in this one.
        Collaborator = "collaborator",
        /// An account.
        Account = "account",
        /// The cluster with its nodes. There is one, which has no name.
        Cluster = "cluster",
        /// The audit log. There is one, which has no name.
        Audit = "audit",
    }
}

impl Kind {
    /// Whether there can be several resources of this kind.
    #[must_use]
    pub const fn has_names(self) -> bool {
        !matches!(self, Self::Cluster | Self::Audit)
    }

    /// Whether resources of this kind belong to the whole broker, and so to the default account.
    #[must_use]
    pub const fn is_of_broker(self) -> bool {
        matches!(self, Self::Cluster | Self::Audit | Self::Account)
    }

    /// The actions that apply to resources of this kind.
    #[must_use]
    pub const fn actions(self) -> &'static [Action] {
        use Action as A;
        match self {
            Self::Topic => &[
                A::List,
                A::Get,
                A::Put,
                A::Delete,
                A::Publish,
                A::Peek,
                A::PutPolicy,
                A::Erase,
            ],
            Self::Subscription => &[
                A::List,
                A::Get,
                A::Put,
                A::Delete,
                A::Peek,
                A::Redrive,
                A::Discard,
                A::Erase,
            ],
            Self::Queue => &[
                A::List,
                A::Get,
                A::Put,
                A::Delete,
                A::Send,
                A::Receive,
                A::Ack,
                A::Nack,
                A::Reject,
                A::Extend,
                A::Peek,
                A::Purge,
                A::Redrive,
                A::PutPolicy,
                A::Erase,
            ],
            Self::Plugin => &[A::List, A::Get, A::Put, A::Delete, A::Use, A::Check],
            Self::Lookup => &[A::List, A::Get, A::Put, A::Delete, A::Use],
            Self::Schedule
            | Self::Link
            | Self::Alarm
            | Self::Silence
            | Self::Team
            | Self::Policy
            | Self::Collaborator
            | Self::Account => &[A::List, A::Get, A::Put, A::Delete],
            Self::Notifier => &[A::List, A::Get, A::Put, A::Delete, A::Use, A::Check],
            Self::User => &[
                A::List,
                A::Get,
                A::Put,
                A::Delete,
                A::CreateKey,
                A::DeleteKey,
            ],
            Self::Audit => &[A::Get],
            Self::Cluster => &[
                A::Get,
                A::AddMember,
                A::RemoveMember,
                A::Transfer,
                A::MoveQueue,
                A::Backup,
            ],
        }
    }
}

/// The target of an action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource<'a> {
    /// A topic; for a list the prefix of its names.
    Topic(&'a str),
    /// A subscription of a topic; for a list the prefix of its names.
    Subscription(&'a str, &'a str),
    /// A queue; for a list the prefix of its names.
    Queue(&'a str),
    /// A plugin; for a list the prefix of its names.
    Plugin(&'a str),
    /// A lookup; for a list the prefix of its names.
    Lookup(&'a str),
    /// A schedule; for a list the prefix of its names.
    Schedule(&'a str),
    /// A link; for a list the prefix of its names.
    Link(&'a str),
    /// An alarm; for a list the prefix of its names.
    Alarm(&'a str),
    /// A notifier; for a list the prefix of its names.
    Notifier(&'a str),
    /// A silence; for a list the prefix of its names.
    Silence(&'a str),
    /// A user; for a list the prefix of its names.
    User(&'a str),
    /// A team; for a list the prefix of its names.
    Team(&'a str),
    /// A policy; for a list the prefix of its names.
    Policy(&'a str),
    /// A collaborator; for a list the prefix of its names.
    Collaborator(&'a str),
    /// An account; for a list the prefix of its numbers.
    Account(&'a str),
    /// The cluster with its nodes.
    Cluster,
    /// The audit log.
    Audit,
}

/// An action on a resource, which policies allow or deny.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessRequest<'a> {
    /// The action.
    pub action: Action,
    /// The kind of the resource.
    pub kind: Kind,
    /// The name of the resource within its kind. For a list it is `PREFIX*`, with a literal
    /// asterisk: a policy that matches this text allows listing every name with the prefix.
    pub name: Cow<'a, str>,
    /// The account that owns the resource.
    pub owner: Account,
    /// The account whose policies are evaluated. If it is not `owner`, these policies must use the
    /// resource's full name.
    pub reader: Account,
    /// The source address of the request, if known.
    pub from: Option<IpAddr>,
    /// Whether the request came over TLS. Deliveries inside the broker count as encrypted.
    pub is_tls: bool,
    /// Account and name of a topic, if the request only makes that topic send to the resource.
    pub for_topic: Option<(Account, &'a str)>,
    /// Whether a name with a wildcard asks for any resource that it matches, instead of all.
    pub is_on_any: bool,
}

impl<'a> AccessRequest<'a> {
    /// A request for `action` on `resource`, in the default account.
    #[must_use]
    pub fn new(action: Action, resource: Resource<'a>) -> Self {
        let (kind, name) = match resource {
            Resource::Topic(name) => (Kind::Topic, name),
            // The subscriptions of all topics. A list adds the asterisk itself.
            Resource::Subscription("*", _) if action == Action::List => (Kind::Subscription, ""),
            Resource::Subscription("*", _) => (Kind::Subscription, "*"),
            Resource::Subscription(topic, name) => {
                let star = if action == Action::List { "*" } else { "" };
                let name = format!("{topic}/{name}{star}").into();
                return Self::of(action, Kind::Subscription, name);
            }
            Resource::Queue(name) => (Kind::Queue, name),
            Resource::Plugin(name) => (Kind::Plugin, name),
            Resource::Lookup(name) => (Kind::Lookup, name),
            Resource::Schedule(name) => (Kind::Schedule, name),
            Resource::Link(name) => (Kind::Link, name),
            Resource::Alarm(name) => (Kind::Alarm, name),
            Resource::Notifier(name) => (Kind::Notifier, name),
            Resource::Silence(name) => (Kind::Silence, name),
            Resource::User(name) => (Kind::User, name),
            Resource::Team(name) => (Kind::Team, name),
            Resource::Policy(name) => (Kind::Policy, name),
            Resource::Collaborator(name) => (Kind::Collaborator, name),
            Resource::Account(name) => (Kind::Account, name),
            Resource::Cluster => (Kind::Cluster, ""),
            Resource::Audit => (Kind::Audit, ""),
        };

        let name = match action {
            Action::List => format!("{name}*").into(),
            _ => name.into(),
        };
        Self::of(action, kind, name)
    }

    /// A request for `action` on the resource, or the pattern, that policies call `name`.
    #[must_use]
    pub fn of(action: Action, kind: Kind, name: Cow<'a, str>) -> Self {
        Self {
            action,
            kind,
            name,
            owner: Account::DEFAULT,
            reader: Account::DEFAULT,
            from: None,
            is_tls: true,
            for_topic: None,
            is_on_any: false,
        }
    }

    /// The same request for at least one of the resources that its name matches. It tells whether
    /// it is worth asking for single resources, and grants none of them.
    #[must_use]
    pub fn on_any(self) -> Self {
        Self {
            is_on_any: true,
            ..self
        }
    }

    /// Resolves the name in `account`: a name without an account prefix belongs to `account`.
    #[must_use]
    pub fn within(self, account: Account) -> Self {
        let account = if self.kind.is_of_broker() {
            Account::DEFAULT
        } else {
            account
        };

        let (owner, name) = match self.name {
            Cow::Borrowed(name) => {
                let (owner, name) = Account::split(name);
                (owner, name.into())
            }
            Cow::Owned(name) => match Account::split(&name) {
                (None, _) => (None, name.into()),
                (owner, short) => (owner, short.to_owned().into()),
            },
        };

        let owner = owner.unwrap_or(account);
        Self {
            name,
            owner,
            reader: owner,
            ..self
        }
    }

    /// The same request, to be evaluated against the policies of `account`.
    #[must_use]
    pub fn read_by(&self, account: Account) -> Self {
        Self {
            reader: account,
            ..self.clone()
        }
    }

    /// A request that only reads the same resource.
    #[must_use]
    pub fn as_read(&self) -> Self {
        let action = match self.action {
            Action::List => Action::List,
            _ => Action::Get,
        };
        Self {
            action,
            ..self.clone()
        }
    }

    /// The same request with a source address.
    #[must_use]
    pub fn from(self, from: Option<IpAddr>) -> Self {
        Self { from, ..self }
    }

    /// Parses an action and a resource in policy syntax: `queue:receive` and `queue/orders`.
    ///
    /// # Errors
    /// A human-readable message if either is invalid.
    pub fn parse(action: &str, resource: &'a str) -> Result<Self, String> {
        let (kind, name) = pattern::parse_resource(resource)?;
        let action = action.parse::<ActionPattern>()?.single(kind)?;
        let name = match name.rsplit_once(':') {
            // The last number is the collaborator's home account, not the owner of the entry.
            Some((home, user)) if kind == Kind::Collaborator => format!("{home}.{user}").into(),
            _ => name.into(),
        };
        Ok(Self::of(action, kind, name))
    }
}

impl AccessRequest<'_> {
    /// The action, as in `queue:receive`.
    #[must_use]
    pub fn action_text(&self) -> String {
        format!("{}:{}", self.kind.word(), self.action.word())
    }

    /// The resource, as in `queue/orders`.
    #[must_use]
    pub fn resource_text(&self) -> String {
        let kind = self.kind.word();
        if !self.kind.has_names() {
            return kind.to_owned();
        }

        let is_in_other_account = self.owner != self.reader && !self.kind.is_of_broker();
        if is_in_other_account {
            format!("{kind}/{}:{}", self.owner, self.name)
        } else {
            format!("{kind}/{}", self.name)
        }
    }
}

impl fmt::Display for AccessRequest<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut resource = self.resource_text();
        if self.kind == Kind::Collaborator {
            // The catalog has a dot where the API has a colon.
            resource = resource.replacen('.', ":", 1);
        }
        write!(f, "{} on {resource}", self.action_text())
    }
}
