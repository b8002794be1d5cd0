//! The topics and subscriptions of a change, and the part of them that has two sides.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::ChangeState;
use crate::auth::access::Resource;
use crate::base::name::Name;
use crate::config::admission::Admission;
use crate::config::canary::Canary;
use crate::config::routing::{DestinationRef, Destinations, Routing};
use crate::config::subscription::{OnFailure, SubscriptionConfig};
use crate::config::topic::{SchemaMode, TopicConfig};
use crate::document::JsonDocument;

/// Names a topic or a subscription.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MemberName {
    /// The topic.
    pub topic: Name,
    /// The subscription; `None` for the topic itself.
    pub subscription: Option<Name>,
}

impl MemberName {
    /// Names `topic`, or one of its subscriptions.
    #[must_use]
    pub fn new(topic: &Name, subscription: Option<&Name>) -> Self {
        Self {
            topic: topic.clone(),
            subscription: subscription.cloned(),
        }
    }

    /// The name as its own account writes it.
    #[must_use]
    pub fn short(&self) -> Self {
        let topic = self.topic.short(self.topic.account().unwrap_or_default());
        Self::new(&topic, self.subscription.as_ref())
    }

    /// `TOPIC`, or `TOPIC/SUBSCRIPTION`.
    #[must_use]
    pub fn path(&self) -> String {
        match &self.subscription {
            Some(subscription) => format!("{}/{subscription}", self.topic),
            None => self.topic.to_string(),
        }
    }

    /// The resource whose permissions apply.
    #[must_use]
    pub fn resource(&self) -> Resource<'_> {
        match &self.subscription {
            Some(name) => Resource::Subscription(self.topic.as_str(), name.as_str()),
            None => Resource::Topic(self.topic.as_str()),
        }
    }
}

/// The kind and the quoted name, a form in which unreadable names can be redacted.
impl fmt::Display for MemberName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.subscription {
            Some(name) => write!(f, "subscription \"{}/{name}\"", self.topic),
            None => write!(f, "topic \"{}\"", self.topic),
        }
    }
}

/// The settings that decide the outcome of an event. Those of the other kind of resource have
/// their defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rules {
    /// The filter, plugins and destinations, or the admission.
    pub version: Routing,
    unmatched: bool,
    on_failure: OnFailure,
    schema: Option<JsonDocument>,
    schema_mode: SchemaMode,
    key_required: bool,
    max_message_bytes: Option<u64>,
}

impl Rules {
    /// The rules in a subscription's configuration.
    #[must_use]
    pub fn of_subscription(config: &SubscriptionConfig) -> Self {
        Self {
            version: config.routing(),
            unmatched: config.unmatched,
            on_failure: config.on_failure,
            ..Self::default()
        }
    }

    /// Replaces the rules of a subscription.
    pub fn apply_to_subscription(&self, config: &mut SubscriptionConfig) {
        config.set_routing(self.version.clone());
        config.unmatched = self.unmatched;
        config.on_failure = self.on_failure;
    }

    /// Replaces the rules of a topic.
    pub fn apply_to_topic(&self, config: &mut TopicConfig) {
        config.admission = Admission::of(self.version.stages.clone());
        config.schema.clone_from(&self.schema);
        config.schema_mode = self.schema_mode;
        config.key_required = self.key_required;
        config.max_message_bytes = self.max_message_bytes;
    }

    /// The names of the fields in which `other` differs.
    #[must_use]
    pub fn differences(&self, other: &Self) -> Vec<&'static str> {
        let Self {
            version,
            unmatched,
            on_failure,
            schema,
            schema_mode,
            key_required,
            max_message_bytes,
        } = other;
        let fields = [
            ("version", self.version != *version),
            ("unmatched", self.unmatched != *unmatched),
            ("on_failure", self.on_failure != *on_failure),
            ("schema", self.schema != *schema),
            ("schema_mode", self.schema_mode != *schema_mode),
            ("key_required", self.key_required != *key_required),
            (
                "max_message_bytes",
                self.max_message_bytes != *max_message_bytes,
            ),
        ];

        let differing = fields.into_iter().filter(|(_, differs)| *differs);
        differing.map(|(name, _)| name).collect()
    }

    /// Whether the subscription gets only the events that no other takes.
    #[must_use]
    pub fn is_unmatched(&self) -> bool {
        self.unmatched
    }

    /// The queues and topics that the version delivers to.
    pub fn destinations(&self) -> impl Iterator<Item = DestinationRef<'_>> {
        let named = self.version.to.iter().flat_map(Destinations::iter);
        named.map(|(_, destination)| destination)
    }
}

/// The whole configuration of a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberConfig {
    /// That of a topic.
    Topic(Box<TopicConfig>),
    /// That of a subscription.
    Subscription(Box<SubscriptionConfig>),
}

impl MemberConfig {
    /// The part that has two sides.
    #[must_use]
    pub fn rules(&self) -> Rules {
        match self {
            Self::Subscription(config) => Rules::of_subscription(config),
            Self::Topic(config) => Rules {
                version: config.routing(),
                schema: config.schema.clone(),
                schema_mode: config.schema_mode,
                key_required: config.key_required,
                max_message_bytes: config.max_message_bytes,
                ..Rules::default()
            },
        }
    }

    /// Replaces that part.
    pub fn set_rules(&mut self, rules: &Rules) {
        match self {
            Self::Topic(config) => rules.apply_to_topic(config),
            Self::Subscription(config) => rules.apply_to_subscription(config),
        }
    }

    /// The version on trial.
    #[must_use]
    pub fn canary(&self) -> Option<&Canary> {
        match self {
            Self::Topic(config) => config.admission_canary.as_ref(),
            Self::Subscription(config) => config.canary.as_ref(),
        }
    }

    /// Replaces the version on trial.
    pub fn set_canary(&mut self, canary: Option<Canary>) {
        match self {
            Self::Topic(config) => config.admission_canary = canary,
            Self::Subscription(config) => {
                config.canary = canary;
                config.normalize();
            }
        }
    }

    /// Whether it is an asynchronous subscription.
    #[must_use]
    pub fn has_cursor(&self) -> bool {
        matches!(self, Self::Subscription(config) if !config.run.is_at_publish())
    }
}

/// A resource's part in the last change of its routing. A routing write by hand removes it, and so
/// does the close of a promoted change, unless that leaves the resource dormant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    /// The number of the change.
    pub change: u64,
    /// Its state. While it runs, the resource's canary only shows the new side.
    pub state: ChangeState,
    /// The fields in which the two sides differ.
    pub fields: Vec<String>,
    /// Whether the resource is absent from the side in force. It keeps its id and its data.
    pub is_dormant: bool,
    /// The side that is not in force.
    pub other: OtherSide,
}

/// A member on the side that is not in force.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OtherSide {
    /// No event can take that side any more.
    Released,
    /// The resource does not exist there.
    Absent,
    /// It has these rules there.
    Present(Box<Rules>),
}

impl Membership {
    /// Whether the change is on trial.
    #[must_use]
    pub fn is_on_trial(&self) -> bool {
        self.state == ChangeState::Running
    }

    /// Whether events can still take the other side.
    #[must_use]
    pub fn is_open(&self) -> bool {
        !matches!(self.other, OtherSide::Released)
    }

    /// The rules of the other side, if events can still meet them.
    #[must_use]
    pub fn other_rules(&self) -> Option<&Rules> {
        match &self.other {
            OtherSide::Present(rules) => Some(rules),
            OtherSide::Released | OtherSide::Absent => None,
        }
    }

    /// Whether the resource exists on the side in force, or on the other side of the change
    /// `other_side_of`.
    #[must_use]
    pub fn exists(&self, other_side_of: Option<u64>) -> bool {
        if other_side_of == Some(self.change) && self.is_open() {
            self.other_rules().is_some()
        } else {
            !self.is_dormant
        }
    }
}
