//! SQS message move tasks, which map to the broker's redrives of dead letters.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use millrace_model::Name;
use millrace_model::auth::access::{Action, Resource};
use millrace_model::catalog::Queue;
use millrace_model::jobs::job::JobState;
use millrace_model::jobs::redrive::RedriveTask;
use millrace_service::{BackgroundRedrive, Principal, ServiceError};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::aws::action::Output;
use crate::aws::call::Call;
use crate::aws::fault::{Fault, Kind};
use crate::aws::number;

/// The largest `MaxNumberOfMessagesPerSecond`.
const PER_SECOND_MAX: i64 = 500;

/// The largest `MaxResults`.
const TASKS_MAX: i64 = 10;

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Request {
    source_arn: Option<String>,
    destination_arn: Option<String>,
    #[serde(deserialize_with = "number::read")]
    max_number_of_messages_per_second: Option<i64>,
    #[serde(deserialize_with = "number::read")]
    max_results: Option<i64>,
    task_handle: Option<String>,
}

/// The content of a `TaskHandle`. Clients get it as JSON in base64.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Handle {
    task_id: String,
    source_arn: String,
}

/// `StartMessageMoveTask`.
pub(super) async fn start(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let queue = request.source(call)?;
    let per_second = request.max_number_of_messages_per_second;
    if let Some(rate) = per_second.filter(|rate| !(1..=PER_SECOND_MAX).contains(rate)) {
        let reason = format!("Must be between 1 and {PER_SECOND_MAX}.");
        return Err(Fault::value("MaxNumberOfMessagesPerSecond", rate, &reason));
    }

    let to = match &request.destination_arn {
        Some(arn) => Some(destination(call, arn).await?),
        None => None,
    };
    let redrive = BackgroundRedrive {
        to,
        per_second: per_second.and_then(|rate| u32::try_from(rate).ok()),
        max: None,
    };

    let sources = call.catalog().dead_letter_sources(call.principal, queue);
    if sources.await.map_err(to_fault)?.is_empty() {
        return Err(Fault::parameter(
            "Source queue must be configured as a Dead Letter Queue.",
        ));
    }

    let jobs = call.service().jobs();
    let task = jobs.start_redrive(call.principal, queue, &redrive, None);
    let task = task.await.map_err(to_fault)?;
    let shape = json!({ "TaskHandle": encode_handle(call, queue, &task) });
    Ok(Output::new(&shape))
}

/// `ListMessageMoveTasks`, the newest first.
pub(super) async fn list(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let queue = request.source(call)?;
    let max = request.max_results.unwrap_or(1);
    if !(1..=TASKS_MAX).contains(&max) {
        let reason = format!("Must be between 1 and {TASKS_MAX}.");
        return Err(Fault::value("MaxResults", max, &reason));
    }
    let jobs = call.service().jobs();
    let tasks = jobs.redrives(call.principal, queue).await;
    let tasks = tasks.map_err(to_fault)?;
    let tasks = tasks.iter().rev().take(usize::try_from(max).unwrap_or(1));
    let tasks: Vec<_> = tasks.map(|task| describe(call, queue, task)).collect();
    Ok(Output::new(&json!({ "Results": tasks })))
}

/// `CancelMessageMoveTask`.
pub(super) async fn cancel(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let handle = request
        .task_handle
        .ok_or_else(|| Fault::missing("TaskHandle"))?;
    let text = STANDARD.decode(handle).ok();
    let handle = text.and_then(|text| serde_json::from_slice::<Handle>(&text).ok());
    let handle =
        handle.ok_or_else(|| Fault::parameter("Value for parameter TaskHandle is invalid."))?;
    let queue = source_name(call, &handle.source_arn)?;
    // An id that is not a number becomes 0, which no task has.
    let id = handle.task_id.parse().unwrap_or(0);
    let jobs = call.service().jobs();
    let task = jobs.stop_redrive(call.principal, queue, id).await;
    let moved = task.map_err(to_fault)?.moved;
    let shape = json!({ "ApproximateNumberOfMessagesMoved": moved });
    Ok(Output::new(&shape))
}

impl Request {
    fn source<'a>(&'a self, call: &Call) -> Result<&'a str, Fault> {
        let arn = self.source_arn.as_deref();
        source_name(call, arn.ok_or_else(|| Fault::missing("SourceArn"))?)
    }
}

fn source_name<'a>(call: &Call, arn: &'a str) -> Result<&'a str, Fault> {
    call.queue_of_arn(arn).ok_or_else(missing_source)
}

async fn destination(call: &Call, arn: &str) -> Result<Name, Fault> {
    let missing = || not_found("DestinationArn");
    let name = call.queue_of_arn(arn).ok_or_else(missing)?;
    let resource = Resource::Queue(name);
    // Authorize first, so that the error does not reveal whether the queue exists.
    call.authorize(Action::Send, resource).await?;
    let queue = call.catalog().get::<Queue>(Principal::BROKER, name);
    match queue.await {
        Ok(queue) => Ok(queue.name.clone()),
        Err(error) => Err(match error.code() {
            "queue_not_found" | "invalid_name" => missing(),
            _ => error.into(),
        }),
    }
}

fn missing_source() -> Fault {
    not_found("SourceArn")
}

fn not_found(parameter: &str) -> Fault {
    let message =
        format!("The resource that you specified for the {parameter} parameter doesn't exist.");
    Fault::new(&Kind::NOT_FOUND, message)
}

/// Translates an error. These actions report a missing resource instead of a missing queue.
fn to_fault(error: ServiceError) -> Fault {
    match error.code() {
        "queue_not_found" | "invalid_name" => missing_source(),
        "redrive_not_found" => Fault::new(&Kind::NOT_FOUND, "Task does not exist."),
        "redrive_running" => Fault::parameter(
            "There is already a task running. Only one active task is allowed for a source queue \
             arn at a given time.",
        ),
        _ => error.into(),
    }
}

fn encode_handle(call: &Call, queue: &str, task: &RedriveTask) -> String {
    let handle = Handle {
        task_id: task.id.to_string(),
        source_arn: call.queue_arn(queue),
    };
    STANDARD.encode(serde_json::to_vec(&handle).expect("a handle has only strings"))
}

fn describe(call: &Call, queue: &str, task: &RedriveTask) -> Value {
    let status = match task.state {
        JobState::Running => "RUNNING",
        JobState::Done => "COMPLETED",
        JobState::Cancelled => "CANCELLED",
        JobState::Failed => "FAILED",
    };
    let mut description = json!({
        "Status": status,
        "SourceArn": call.queue_arn(queue),
        "ApproximateNumberOfMessagesMoved": task.moved,
        "ApproximateNumberOfMessagesToMove": task.total,
        "StartedTimestamp": task.started_at.0,
    });

    if task.is_running() {
        description["TaskHandle"] = encode_handle(call, queue, task).into();
    }
    if let Some((_, to)) = &task.to {
        description["DestinationArn"] = call.queue_arn(to.as_str()).into();
    }
    if let Some(rate) = task.per_second {
        description["MaxNumberOfMessagesPerSecond"] = rate.into();
    }

    if task.state == JobState::Failed {
        let to = task.to.as_ref();
        let destination_exists = to.map(|(_, to)| call.known_queue(to.as_str()).is_some());
        let why = match destination_exists {
            // The message was sent directly to the dead-letter queue, or its source queue is gone.
            None => "CouldNotDetermineMessageSource",
            Some(true) => "The queue does not accept more messages.",
            Some(false) => Kind::QUEUE_MISSING.code,
        };
        description["FailureReason"] = why.into();
    }
    description
}
