//! `POST /v1/cluster/move`: a queue or topic moves to another data group.

use http::StatusCode;
use millrace_gateway::http::call::Call;
use millrace_gateway::http::json;
use millrace_model::catalog::{Movable, Moving, Queue};
use millrace_model::{GroupId, Name};
use millrace_service::ServiceError;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::api::reply::Reply;

/// A queue or a topic, and the group to move it to.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct MoveBody {
    /// The queue.
    queue: Option<Name>,
    /// The partition of the queue, from 0. Default: 0.
    #[schema(minimum = 0, maximum = 31)]
    #[serde(default, deserialize_with = "millrace_model::whole::optional")]
    partition: Option<u32>,
    /// The topic, instead of a queue.
    topic: Option<Name>,
    /// The data group, from 1.
    #[schema(minimum = 1)]
    #[serde(deserialize_with = "millrace_model::whole::number")]
    group: u32,
}

/// The progress of a move. Repeat the request to poll it.
#[derive(Serialize, ToSchema)]
pub(crate) struct MoveAnswer<'a> {
    /// The queue. When a topic moves, this repeats `topic`.
    queue: &'a Name,
    /// The topic.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    topic: Option<&'a Name>,
    /// The group that it moves to, or is in.
    group: u32,
    /// Whether the move is in progress.
    is_moving: bool,
    /// The source group, during the move.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    from: Option<u32>,
    /// The queues that move together because of dead-letter links, including this one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    queues: Vec<&'a Name>,
    /// Number of their entries left to move; `null` if currently unknown.
    entries_left: Option<u64>,
}

/// A move that is in progress.
#[derive(Serialize, ToSchema)]
pub(crate) struct MoveView {
    /// The source group.
    from: u32,
    /// The target group.
    to: u32,
    /// Number of entries left to move; absent in lists, `null` if currently unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    entries_left: Option<Option<u64>>,
}

/// The partitions of a queue that has several.
#[derive(Serialize, ToSchema)]
pub(crate) struct PartitioningView {
    /// The data group of each partition.
    groups: Vec<u32>,
    /// The previous partition count. Present until an increase has completed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    raised_from: Option<u32>,
}

impl PartitioningView {
    pub(crate) fn of(queue: &Queue) -> Option<Self> {
        queue.is_partitioned().then(|| Self {
            groups: queue
                .partitions()
                .map(|partition| partition.group.0)
                .collect(),
            raised_from: queue.partitioning.raised_from,
        })
    }
}

impl MoveView {
    /// The move of a queue, if it moves.
    pub(crate) fn of(queue: &Queue) -> Option<Self> {
        queue.moving.map(Self::new)
    }

    pub(crate) fn new(moving: Moving) -> Self {
        Self {
            from: moving.from.0,
            to: moving.to.0,
            entries_left: None,
        }
    }

    /// The same, with what is left.
    pub(crate) fn counted(mut self, entries_left: Option<u64>) -> Self {
        self.entries_left = Some(entries_left);
        self
    }
}

/// Moves a resource: 202 while the move is in progress, 200 once it is complete.
pub(crate) async fn start(mut call: Call) -> Reply {
    let body: MoveBody = json::body(&mut call).await?;
    let resource = match (body.queue, body.topic) {
        (Some(queue), None) => Movable::partition(queue, body.partition.unwrap_or(0)),
        (None, Some(topic)) if body.partition.is_none() => Movable::Topic(topic),
        (None, None) => {
            return Err(ServiceError::problem(
                "/queue",
                "missing_field",
                "specify `queue` or `topic`",
            )
            .into());
        }
        _ => {
            return Err(ServiceError::problem(
                "/topic",
                "conflicting_settings",
                "specify either a queue or a topic",
            )
            .into());
        }
    };

    let catalog = call.service().catalog();
    let placed = catalog
        .move_resource(call.principal, resource, GroupId(body.group))
        .await?;

    let name = placed.resource.name();
    let is_topic = matches!(placed.resource, Movable::Topic(_));
    let response = MoveAnswer {
        queue: name,
        topic: is_topic.then_some(name),
        group: placed.group.0,
        is_moving: placed.moving.is_some(),
        from: placed.moving.map(|moving| moving.from.0),
        queues: placed.together.iter().map(|queue| &queue.name).collect(),
        entries_left: placed.entries_left,
    };
    let status = if response.is_moving {
        StatusCode::ACCEPTED
    } else {
        StatusCode::OK
    };
    Ok(json::response(status, &response))
}
