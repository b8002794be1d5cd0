//! The JSON form of a resource: name, configuration, version and timestamps in one object.

use std::borrow::Cow;

use http::StatusCode;
use millrace_gateway::http::call::Call;
use millrace_gateway::http::json::deprecated::LegacyQueueFields;
use millrace_gateway::http::shape::Shape;
use millrace_gateway::http::{etag, json, rfc3339};
use millrace_gateway::response::Response;
use millrace_model::catalog::{ProjectRecord, Queue, Subscription, Topic};
use millrace_model::config::schedule::ScheduleConfig;
use millrace_model::{
    Name, QueueConfig, Revision, SubscriptionConfig, Timestamp, TopicConfig, Versioned,
};
use serde::Serialize;
use utoipa::openapi::schema::{KnownFormat, ObjectBuilder, SchemaFormat, Type};
use utoipa::openapi::{Ref, RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

use crate::api::catalog::membership::MembershipView;
use crate::api::catalog::usage::Counters;
use crate::api::cluster::moving::{MoveView, PartitioningView};
use crate::api::reply::Reply;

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
    #[serde(skip_serializing_if = "Option::is_none")]
    project: Option<&'a ProjectRecord>,
    /// Of one queue, and where `?usage=true` asks for them.
    #[serde(skip_serializing_if = "Option::is_none")]
    counters: Option<Counters>,
    /// Of subscriptions in the list of those of all topics.
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<&'a Name>,
    /// Of queues and topics: the data group.
    #[serde(skip_serializing_if = "Option::is_none")]
    group: Option<u32>,
    /// Of queues: the fields that the first release always showed.
    #[serde(flatten)]
    first_fields: Option<LegacyQueueFields>,
    /// Of queues and topics that move.
    #[serde(skip_serializing_if = "Option::is_none")]
    moving: Option<MoveView>,
    #[serde(skip_serializing_if = "Option::is_none")]
    partitioning: Option<PartitioningView>,
    /// Of schedules: when the next event is published.
    #[serde(skip_serializing_if = "Option::is_none")]
    next_at: Option<String>,
    /// Of queues and topics: whether they have a policy of their own.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    has_policy: bool,
    /// Of topics with a webhook: how many of its secrets this node can use.
    #[serde(skip_serializing_if = "Option::is_none")]
    webhook_secrets: Option<usize>,
    /// Of topics and subscriptions: their part in a change.
    #[serde(skip_serializing_if = "Option::is_none")]
    change: Option<MembershipView<'a>>,
    /// Of topics and subscriptions: whether they are absent from the routing in force.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    dormant: bool,
}

impl<'a, T: Kind> View<'a, T> {
    pub(crate) fn new(name: &'a Name, resource: &'a Versioned<T>) -> Self {
        let time = |at: Timestamp| (at != Timestamp::default()).then(|| rfc3339::text(at));
        Self {
            name,
            config: resource.config.shown(),
            version: resource.version.0,
            created_at: time(resource.created_at),
            updated_at: time(resource.updated_at),
            project: resource.project.as_deref(),
            counters: None,
            topic: None,
            group: None,
            first_fields: None,
            moving: None,
            partitioning: None,
            next_at: None,
            has_policy: false,
            webhook_secrets: None,
            change: None,
            dormant: false,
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
    pub(crate) fn conditional_response(&self, call: &Call) -> Reply {
        let version = Revision(self.version);
        if etag::is_not_modified(&call.head.headers, version)? {
            return Ok(json::not_modified(version));
        }
        Ok(self.response(StatusCode::OK))
    }
}

impl<'a> View<'a, SubscriptionConfig> {
    pub(crate) fn of_subscription(subscription: &'a Subscription) -> Self {
        let mut view = Self::new(&subscription.name, &subscription.settings);
        view.change = subscription.membership.as_deref().map(Into::into);
        view.dormant = subscription.is_dormant();
        view
    }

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
    pub(crate) fn of_topic(topic: &'a Topic, call: &Call) -> Self {
        let mut view = Self::new(&topic.name, &topic.settings);
        view.has_policy = topic.policy.is_some();
        let webhook = topic.settings.config.webhook.as_deref();
        view.webhook_secrets =
            webhook.map(|webhook| webhook.usable_secrets(&call.service().auth().sealing_keys()));
        view.group = Some(topic.group.0);
        view.change = topic.membership.as_deref().map(Into::into);
        view.dormant = topic.is_dormant();
        view.moving = topic.moving.map(MoveView::new);
        view
    }
}

impl<'a> View<'a, QueueConfig> {
    /// A queue, with where it is, and where it comes from.
    pub(crate) fn of_queue(queue: &'a Queue, moving: Option<MoveView>) -> Self {
        let mut view = Self::new(&queue.name, &queue.settings);
        view.group = Some(queue.group.0);
        view.first_fields = Some(LegacyQueueFields::new(&queue.settings.config));
        view.moving = moving;
        view.partitioning = PartitioningView::of(queue);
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
    /// Further fields that only responses have.
    const OWN_FIELDS: &'static [&'static str] = &[];
    /// Whether it can have a policy of its own.
    const GUARDED: bool = false;
    const HAS_TOPIC: bool = false;
    /// Whether it has a time at which it is due next.
    const TIMED: bool = false;
    /// Whether there are built-in objects of this kind, which have no timestamps.
    const BUILT_IN: bool = false;

    fn counters() -> Option<Shape> {
        None
    }

    /// The configuration without its secrets.
    fn shown(&self) -> Cow<'_, Self> {
        Cow::Borrowed(self)
    }

    /// The fields that a response adds to the configuration. A `PUT` may repeat them.
    fn read_only() -> Vec<&'static str> {
        let fields: [(bool, &[&str]); 7] = [
            (
                true,
                &["name", "version", "created_at", "updated_at", "project"],
            ),
            (Self::counters().is_some(), &["counters"]),
            (Self::PLACED, &["group", "moving"]),
            (true, Self::OWN_FIELDS),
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

        let typed = |kind: Type| ObjectBuilder::new().schema_type(kind);
        let number = |least: i32| typed(Type::Integer).minimum(Some(least));
        let date_time = SchemaFormat::KnownFormat(KnownFormat::DateTime);
        let time = || typed(Type::String).format(Some(date_time.clone()));
        let mut add = |name: &str, schema: RefOr<Schema>, is_required: bool| {
            object.properties.insert(name.to_owned(), schema);
            if is_required {
                object.required.push(name.to_owned());
            }
        };

        add("name", Name::schema(), true);
        add("version", number(0).into(), true);
        add("created_at", time().into(), !T::BUILT_IN);
        add("updated_at", time().into(), !T::BUILT_IN);
        let project = Ref::from_schema_name(ProjectRecord::name());
        add("project", project.into(), false);

        if T::TIMED {
            add("next_at", time().into(), false);
        }
        if let Some(counters) = T::counters() {
            let counters = Ref::from_schema_name((counters.name)());
            add("counters", counters.into(), false);
        }
        if T::GUARDED {
            add("has_policy", typed(Type::Boolean).into(), false);
        }
        if T::HAS_TOPIC {
            add("topic", Name::schema(), false);
        }
        if T::PLACED {
            let moving = Ref::from_schema_name(MoveView::name());
            add("group", number(1).into(), false);
            add("moving", moving.into(), false);
        }

        if T::OWN_FIELDS.contains(&"partitioning") {
            add("partitioning", PartitioningView::schema(), false);
        }
        if T::OWN_FIELDS.contains(&"webhook_secrets") {
            add("webhook_secrets", number(0).into(), false);
        }
        if T::OWN_FIELDS.contains(&"change") {
            add(
                "change",
                Ref::from_schema_name(MembershipView::name()).into(),
                false,
            );
            add("dormant", typed(Type::Boolean).into(), false);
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
        schemas.push((ProjectRecord::name().into_owned(), ProjectRecord::schema()));
        if let Some(counters) = T::counters() {
            let mut counter_schemas = std::collections::BTreeMap::new();
            counters.collect(&mut counter_schemas);
            schemas.extend(counter_schemas);
        }
        if T::OWN_FIELDS.contains(&"change") {
            schemas.push((
                MembershipView::name().into_owned(),
                MembershipView::schema(),
            ));
            MembershipView::schemas(schemas);
        }
        if T::PLACED {
            schemas.push((MoveView::name().into_owned(), MoveView::schema()));
        }
    }
}
