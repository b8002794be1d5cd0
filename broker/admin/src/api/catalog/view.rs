//! The JSON form of a resource: name, configuration, version and timestamps in one object.

use std::borrow::Cow;

use http::StatusCode;
use millrace_gateway::http::call::Call;
use millrace_gateway::http::json::deprecated::ShownQueueFields;
use millrace_gateway::http::shape::Shape;
use millrace_gateway::http::{etag, json, rfc3339};
use millrace_gateway::problem::Failure;
use millrace_gateway::response::Response;
use millrace_model::catalog::{Queue, Topic};
use millrace_model::schedule::ScheduleConfig;
use millrace_model::{
    Name, QueueConfig, Revision, SubscriptionConfig, Timestamp, TopicConfig, Versioned,
};
use serde::Serialize;
use utoipa::openapi::schema::{KnownFormat, ObjectBuilder, SchemaFormat, Type};
use utoipa::openapi::{Ref, RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

use crate::api::catalog::usage::Counters;
use crate::api::cluster::moving::MoveView;

/// A resource with its configuration.
#[derive(Serialize)]
pub(crate) struct View<'a, T: Clone> {
    pub(super) name: &'a Name,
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

impl<T: Kind + Serialize> View<'_, T> {
    /// A response with this view, and its version as the entity tag.
    pub(crate) fn response(&self, status: StatusCode) -> Response {
        json::versioned(status, Revision(self.version), self)
    }

    /// The response to a `GET`: 304 if the client has this version already.
    pub(crate) fn conditional_response(&self, call: &Call) -> Result<Response, Failure> {
        let version = Revision(self.version);
        if etag::is_known(&call.head.headers, version)? {
            return Ok(json::not_modified(version));
        }
        Ok(self.response(StatusCode::OK))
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

    /// The fields that a response adds to the configuration. A `PUT` may repeat them.
    fn read_only() -> Vec<&'static str> {
        let fields: [(bool, &[&str]); 6] = [
            (true, &["name", "version", "created_at", "updated_at"]),
            (Self::counters().is_some(), &["counters"]),
            (Self::PLACED, &["group", "moving", "fifo"]),
            (Self::GUARDED, &["has_policy"]),
            (Self::HAS_TOPIC, &["topic"]),
            (Self::TIMED, &["next_at"]),
        ];
        let present = fields.into_iter().filter(|(is_present, _)| *is_present);
        present.flat_map(|(_, names)| names).copied().collect()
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
