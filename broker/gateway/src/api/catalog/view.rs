//! Things of the catalog as answers show them: name, configuration, version and times on one level.

use std::borrow::Cow;

use millrace_model::access::{PolicyConfig, ResourcePolicyConfig};
use millrace_model::alarm::{AlarmConfig, NotifierConfig, SilenceConfig};
use millrace_model::catalog::{Queue, Topic};
use millrace_model::queue::QueueCounters;
use millrace_model::schedule::ScheduleConfig;
use millrace_model::user::{AccountConfig, CollaboratorConfig, TeamConfig, UserConfig};
use millrace_model::{Name, QueueConfig, SubscriptionConfig, Timestamp, TopicConfig, Versioned};
use serde::Serialize;
use utoipa::openapi::schema::{KnownFormat, ObjectBuilder, SchemaFormat, Type};
use utoipa::openapi::{Ref, RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

use crate::api::catalog::usage::{Counters, SubscriptionCounters, TopicCounters};
use crate::api::cluster::moving::MoveView;
use crate::http::json::deprecated::ShownQueueFields;
use crate::http::rfc3339;
use crate::http::shape::Shape;

/// The members that the broker adds to a configuration.
pub(crate) const ADDED: &[&str] = &["name", "version", "created_at", "updated_at"];

/// The members that the broker adds to the configuration of a topic.
pub(crate) const ADDED_TO_TOPICS: &[&str] = &[
    "name",
    "version",
    "created_at",
    "updated_at",
    "counters",
    "has_policy",
];

/// The members that the broker adds to the configuration of a subscription.
pub(crate) const ADDED_TO_SUBSCRIPTIONS: &[&str] = &[
    "name",
    "version",
    "created_at",
    "updated_at",
    "counters",
    "topic",
];

/// The members that the broker adds to the configuration of a queue.
pub(crate) const ADDED_TO_QUEUES: &[&str] = &[
    "name",
    "version",
    "created_at",
    "updated_at",
    "counters",
    "group",
    "moving",
    "fifo",
    "has_policy",
];

/// The members that the broker adds to the configuration of a schedule.
pub(crate) const ADDED_TO_SCHEDULES: &[&str] =
    &["name", "version", "created_at", "updated_at", "next_at"];

/// A thing with its configuration.
#[derive(Serialize)]
pub(crate) struct View<'a, T: Clone> {
    name: &'a Name,
    #[serde(flatten)]
    config: Cow<'a, T>,
    version: u64,
    /// Absent for built-in objects, which nobody created.
    #[serde(skip_serializing_if = "Option::is_none")]
    created_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    updated_at: Option<String>,
    /// Of one queue, and where `?usage=true` asks for them.
    #[serde(skip_serializing_if = "Option::is_none")]
    counters: Option<Counters>,
    /// Of subscriptions in the list of those of all topics.
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<&'a Name>,
    /// Of queues: the data group.
    #[serde(skip_serializing_if = "Option::is_none")]
    group: Option<u32>,
    /// Of queues: the fields that the first release always showed.
    #[serde(flatten)]
    first_fields: Option<ShownQueueFields>,
    /// Of queues that move.
    #[serde(skip_serializing_if = "Option::is_none")]
    moving: Option<MoveView>,
    /// Of schedules: when the next event is published.
    #[serde(skip_serializing_if = "Option::is_none")]
    next_at: Option<String>,
    /// Of queues and topics: whether they have a policy of their own.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    has_policy: bool,
}

impl<'a, T: Kind> View<'a, T> {
    /// The thing called `name`.
    pub(crate) fn new(name: &'a Name, thing: &'a Versioned<T>) -> Self {
        let time = |at: Timestamp| (at != Timestamp::default()).then(|| rfc3339::text(at));
        Self {
            name,
            config: thing.config.shown(),
            version: thing.version.0,
            created_at: time(thing.created_at),
            updated_at: time(thing.updated_at),
            counters: None,
            topic: None,
            group: None,
            first_fields: None,
            moving: None,
            next_at: None,
            has_policy: false,
        }
    }

    /// The same, with its counters, if they are known.
    pub(crate) fn counted(mut self, counters: Option<impl Into<Counters>>) -> Self {
        self.counters = counters.map(Into::into);
        self
    }
}

impl<'a> View<'a, SubscriptionConfig> {
    /// The same, with its topic.
    pub(crate) fn of(mut self, topic: &'a Name) -> Self {
        self.topic = Some(topic);
        self
    }
}

impl View<'_, ScheduleConfig> {
    /// The same, with the time of the next event.
    pub(crate) fn due(mut self, next: Option<Timestamp>) -> Self {
        self.next_at = next.map(rfc3339::text);
        self
    }
}

impl<'a> View<'a, TopicConfig> {
    /// A topic.
    pub(crate) fn of_topic(topic: &'a Topic) -> Self {
        let mut view = Self::new(&topic.name, &topic.settings);
        view.has_policy = topic.policy.is_some();
        view
    }
}

impl<'a> View<'a, QueueConfig> {
    /// A queue, with where it is, and where it comes from.
    pub(crate) fn of_queue(queue: &'a Queue, moving: Option<MoveView>) -> Self {
        let mut view = Self::new(&queue.name, &queue.settings);
        view.group = Some(queue.group.0);
        view.first_fields = Some(ShownQueueFields::of(&queue.settings.config));
        view.moving = moving;
        view.has_policy = queue.policy.is_some();
        view
    }
}

/// A kind of thing that has a configuration.
pub(crate) trait Kind: ToSchema + Clone {
    /// Name of the schema in the OpenAPI document.
    const NAME: &'static str;
    /// Whether it belongs to a data group.
    const PLACED: bool = false;
    /// Whether it can have a policy of its own.
    const GUARDED: bool = false;
    /// Whether it belongs to a topic.
    const HAS_TOPIC: bool = false;
    /// Whether it has a time at which it is due next.
    const TIMED: bool = false;
    /// Whether there are built-in objects of this kind, which have no timestamps.
    const BUILT_IN: bool = false;

    /// Its counters.
    fn counters() -> Option<Shape> {
        None
    }

    /// The configuration without its secrets.
    fn shown(&self) -> Cow<'_, Self> {
        Cow::Borrowed(self)
    }
}

impl Kind for TopicConfig {
    const NAME: &'static str = "Topic";
    const GUARDED: bool = true;

    fn counters() -> Option<Shape> {
        Some(Shape::of::<TopicCounters>())
    }
}

impl Kind for SubscriptionConfig {
    const NAME: &'static str = "Subscription";
    const HAS_TOPIC: bool = true;

    fn counters() -> Option<Shape> {
        Some(Shape::of::<SubscriptionCounters>())
    }

    fn shown(&self) -> Cow<'_, Self> {
        let mut shown = Cow::Borrowed(self);
        let notification = self.notification.as_ref();
        if let Some(link) = notification.and_then(|it| it.link_without_token())
            && let Some(notification) = &mut shown.to_mut().notification
        {
            notification.unsubscribe_url = Some(link.to_owned());
        }
        shown
    }
}

impl Kind for UserConfig {
    const NAME: &'static str = "User";
}

impl Kind for TeamConfig {
    const NAME: &'static str = "Team";
}

impl Kind for AccountConfig {
    const NAME: &'static str = "Account";
}

impl Kind for CollaboratorConfig {
    const NAME: &'static str = "Collaborator";
}

impl Kind for PolicyConfig {
    const NAME: &'static str = "Policy";
    const BUILT_IN: bool = true;
}

impl Kind for AlarmConfig {
    const NAME: &'static str = "Alarm";
    const BUILT_IN: bool = true;
}

impl Kind for SilenceConfig {
    const NAME: &'static str = "Silence";
}

impl Kind for NotifierConfig {
    const NAME: &'static str = "Notifier";

    fn shown(&self) -> Cow<'_, Self> {
        Cow::Owned(self.clone().without_secrets())
    }
}

impl Kind for ResourcePolicyConfig {
    const NAME: &'static str = "ResourcePolicy";
}

impl Kind for ScheduleConfig {
    const NAME: &'static str = "Schedule";
    const TIMED: bool = true;
}

impl Kind for QueueConfig {
    const NAME: &'static str = "Queue";
    const PLACED: bool = true;
    const GUARDED: bool = true;

    fn counters() -> Option<Shape> {
        Some(Shape::of::<QueueCounters>())
    }

    fn shown(&self) -> Cow<'_, Self> {
        let mut shown = Cow::Borrowed(self);
        if self.push.is_some()
            && let Some(push) = &mut shown.to_mut().push
        {
            push.hide_secrets();
        }
        shown
    }
}

impl<T: Kind> PartialSchema for View<'_, T> {
    /// The configuration's own schema, with what the broker adds. Closed schemas cannot be joined
    /// by `allOf`, so it is opened.
    fn schema() -> RefOr<Schema> {
        let RefOr::T(Schema::Object(mut object)) = T::schema() else {
            return Ref::from_schema_name(T::name()).into();
        };
        object.additional_properties = None;
        let number = ObjectBuilder::new()
            .schema_type(Type::Integer)
            .minimum(Some(0));
        let time = || {
            let format = SchemaFormat::KnownFormat(KnownFormat::DateTime);
            ObjectBuilder::new()
                .schema_type(Type::String)
                .format(Some(format))
        };
        let mut add = |name: &str, schema: RefOr<Schema>| {
            object.properties.insert(name.to_owned(), schema);
            object.required.push(name.to_owned());
        };
        add("name", Name::schema());
        add("version", number.into());
        add("created_at", time().into());
        add("updated_at", time().into());
        if T::BUILT_IN {
            object.required.retain(|name| !name.ends_with("_at"));
        }
        if T::TIMED {
            let next = RefOr::from(time());
            object.properties.insert("next_at".to_owned(), next);
        }
        if let Some(counters) = T::counters() {
            let counters = Ref::from_schema_name((counters.name)());
            object
                .properties
                .insert("counters".to_owned(), counters.into());
        }
        if T::GUARDED {
            let has_policy = ObjectBuilder::new().schema_type(Type::Boolean);
            let has_policy = RefOr::from(has_policy);
            object
                .properties
                .insert("has_policy".to_owned(), has_policy);
        }
        if T::HAS_TOPIC {
            let topic = Name::schema();
            object.properties.insert("topic".to_owned(), topic);
        }
        if T::PLACED {
            let group = ObjectBuilder::new()
                .schema_type(Type::Integer)
                .minimum(Some(1));
            let moving = Ref::from_schema_name(MoveView::name());
            let more: [(&str, RefOr<Schema>); 2] =
                [("group", group.into()), ("moving", moving.into())];
            let more = more.map(|(name, schema)| (name.to_owned(), schema));
            object.properties.extend(more);
        }
        Schema::Object(object).into()
    }
}

impl<T: Kind> ToSchema for View<'_, T> {
    fn name() -> Cow<'static, str> {
        T::NAME.into()
    }

    fn schemas(schemas: &mut Vec<(String, RefOr<Schema>)>) {
        T::schemas(schemas);
        if let Some(counters) = T::counters() {
            let mut found = std::collections::BTreeMap::new();
            counters.collect(&mut found);
            schemas.extend(found);
        }
        if T::PLACED {
            schemas.push((MoveView::name().into_owned(), MoveView::schema()));
        }
    }
}
