//! Expected rejections of commands: deterministic, and with stable codes.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::base::id::{GroupId, KeyId, QueueId, Revision};
use crate::base::name::Name;
use crate::limit;
use crate::problem::Problem;

/// Why the machine refused a command, or one item of it. Variants are only ever added at the end.
///
/// The machine stores the message of a refusal that stops a cursor or a redo (a full queue, a
/// limit, a missing resource). Changing such a message changes the rows that replicas write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// No such topic.
    #[error("there is no topic {0:?}")]
    TopicNotFound(String),
    /// No such subscription.
    #[error("there is no subscription {0:?}")]
    SubscriptionNotFound(String),
    /// No such queue.
    #[error("there is no queue {0}")]
    QueueNotFound(WhichQueue),
    /// No such plugin version.
    #[error("there is no plugin {0:?}")]
    PluginNotFound(String),
    /// It exists with another immutable value.
    #[error("{0}")]
    AlreadyExists(String),
    /// Something else uses it.
    #[error("{0}")]
    InUse(String),
    /// `If-Match` or `If-None-Match` failed; carries the current version, if there is one.
    #[error("If-Match or If-None-Match failed: read the current version and use its ETag")]
    PreconditionFailed(Option<Revision>),
    /// The subscription would create a cycle of topics.
    #[error(
        "the subscription would create a cycle of topics through {0:?}: choose another destination"
    )]
    TopicCycle(String),
    /// The chain of topics would be too long.
    #[error(
        "the subscription would create a chain of more than {0} topics: choose another destination"
    )]
    TooManyHops(u64),
    /// A limit on the number of resources is reached.
    #[error("the limit of {1} {0} is reached: delete some first")]
    LimitReached(String, u64),
    /// The plan is based on a catalog revision other than the group's, and must be made again.
    #[error("the configuration changed while the request was handled: try again")]
    StalePlan(Revision),
    /// The queue has reached its size limit.
    #[error("queue {0:?} is full: consume or purge, or raise its limits")]
    QueueFull(String),
    /// The key was used with another request within its window.
    #[error("the Idempotency-Key was used with another request within its window: use a new key")]
    KeyReused,
    /// The receipt's lease has ended, or a newer one has begun.
    #[error("the lease of this receipt has ended: receive the message again")]
    ReceiptExpired,
    /// The receipt does not belong to this queue.
    #[error("invalid receipt for this queue: pass it exactly as the receive returned it")]
    ReceiptInvalid,
    /// The parked list of a subscription is full.
    #[error("the parked list of a subscription is full: redrive or drop what is parked first")]
    ParkedFull,
    /// Entries cannot be redriven there.
    #[error("{0}")]
    CannotRedrive(String),
    /// The outbox is full of deliveries that the target group has not accepted.
    #[error("group {0} is behind with deliveries from this group: try again later")]
    OutboxFull(GroupId),
    /// The requested data is moving to another group with its queue.
    #[error("queue {0} is moving to another group: try again in a moment")]
    QueueMoving(WhichQueue),
    /// The resource cannot be changed until a move ends.
    #[error("{0}")]
    MoveInProgress(String),
    /// The event was rejected before the command was built. The result is stored under the
    /// request's `Idempotency-Key`.
    #[error("{}", .0.detail)]
    #[serde(rename = "Declined")]
    EarlyRejection(Box<EarlyRejection>),
    /// Two queues are of different kinds.
    #[error("{0}")]
    KindsDiffer(String),
    /// No such message in the queue.
    #[error("the queue has no message {0}: it was already removed, or never existed")]
    MessageNotFound(u64),
    /// No such transaction in the queue.
    #[error("the queue has no transaction {0}: it has ended, or never existed")]
    TransactionNotFound(u64),
    /// The transaction has already ended with the opposite outcome.
    #[error("transaction {0} has already ended with the opposite outcome")]
    TransactionClosed(u64),
    /// The dead-letter queues would form a cycle.
    #[error("the dead-letter queues would form a cycle: {0}. Choose another queue")]
    DeadLetterCycle(String),
    /// The message is leased to a consumer.
    #[error("message {0} is leased: only its consumer can ack or reject it")]
    MessageLeased(u64),
    /// A queue does not accept dead letters from another one.
    #[error(
        "queue {to:?} does not accept dead letters from {from:?}: add it to its \
         `dead_letter_sources`"
    )]
    DeadLetterNotAllowed {
        /// The dead-letter queue.
        to: String,
        /// The source queue.
        from: String,
    },
    /// A redrive of the queue is running.
    #[error("redrive {0} of the queue is running: wait for it to finish, or cancel it")]
    RedriveRunning(u64),
    /// No such redrive.
    #[error("the queue has no redrive {0}: only the last ten are retained")]
    RedriveNotFound(u64),
    /// No such alarm.
    #[error("there is no alarm {0:?}")]
    AlarmNotFound(String),
    /// No such notifier.
    #[error("there is no notifier {0:?}")]
    NotifierNotFound(String),
    /// No such silence.
    #[error("there is no silence {0:?}")]
    SilenceNotFound(String),
    /// No such schedule.
    #[error("there is no schedule {0:?}")]
    ScheduleNotFound(String),
    /// No such user.
    #[error("there is no user {0:?}")]
    UserNotFound(String),
    /// No such team.
    #[error("there is no team {0:?}")]
    TeamNotFound(String),
    /// No such policy.
    #[error("there is no policy {0:?}")]
    PolicyNotFound(String),
    /// No such key.
    #[error("the user has no key {0}")]
    KeyNotFound(KeyId),
    /// No such account.
    #[error("there is no account {0}")]
    AccountNotFound(String),
    /// No such collaborator.
    #[error("there is no collaborator {0:?}")]
    CollaboratorNotFound(String),
    /// A resource of another account is named where that is not allowed.
    #[error("{0}")]
    OtherAccount(String),
    /// Only the default account can have alarms on objects of the whole broker.
    #[error("only the default account can have alarms on a {0}")]
    DefaultAccountOnly(String),
    /// A subscription cannot read events that its topic does not retain.
    #[error("{0}")]
    EventsNotStored(String),
    /// A redo of the subscription is running.
    #[error("redo {0} of the subscription is running: wait for it to finish, or cancel it")]
    RedoRunning(u64),
    /// The subscription had no redo.
    #[error("the subscription has no redo")]
    RedoNotFound,
    /// The request needs rows of a topic that are in another group, or in transit.
    #[error("the topic is moving to another group: try again in a moment")]
    TopicMoving,
    /// The key of the event belongs to this later partition. The service sends it there.
    #[error("the key has moved to partition {0}: try again")]
    OtherPartition(u32),
    /// Partitions rule out the change.
    #[error("{0}")]
    Partitioned(String),
    /// No such link.
    #[error("there is no link {0:?}")]
    LinkNotFound(String),
    /// A command of a link does not follow the stored position.
    #[error("the position of the link has changed: read it again")]
    LinkMoved,
    /// An import would replace a plugin's state, and does not say that it may.
    #[error("the plugin has keys or timers, such as open windows, which the import would delete")]
    StateNotEmpty,
    /// The earlier parts of an import are gone.
    #[error("the earlier parts of the import are missing, and the state is unchanged")]
    ImportNotFound,
    /// No such lookup, or version of it.
    #[error("there is no lookup {0:?}")]
    LookupNotFound(String),
}

/// The queue that a refusal refers to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WhichQueue {
    /// By id, which is all that data groups know.
    Id(QueueId),
    /// By name.
    Name(String),
}

impl fmt::Display for WhichQueue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => write!(f, "with the id {id}"),
            Self::Name(name) => write!(f, "{name:?}"),
        }
    }
}

impl From<QueueId> for WhichQueue {
    fn from(id: QueueId) -> Self {
        Self::Id(id)
    }
}

impl From<String> for WhichQueue {
    fn from(name: String) -> Self {
        Self::Name(name)
    }
}

impl From<&Name> for WhichQueue {
    fn from(name: &Name) -> Self {
        Self::Name(name.to_string())
    }
}

/// The response for an event that was rejected before its command was built, by validation, a
/// schema or a plugin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EarlyRejection {
    /// The stable code.
    pub code: String,
    /// A human-readable message.
    pub detail: String,
    /// The location of the error: a JSON Pointer, or the name of a header.
    pub pointer: Option<String>,
    /// The individual errors.
    pub errors: Vec<Problem>,
}

impl EarlyRejection {
    /// Truncates `detail` to [`limit::DECLINED_BYTES_MAX`] bytes, and likewise `errors` and
    /// `pointer` together. The last errors are dropped first, then the pointer.
    #[must_use]
    pub fn shortened(mut self) -> Self {
        let bytes_max = limit::DECLINED_BYTES_MAX;
        self.detail
            .truncate(self.detail.floor_char_boundary(bytes_max));
        while self.bytes() > bytes_max && self.errors.pop().is_some() {}
        if self.bytes() > bytes_max {
            self.pointer = None;
        }
        self
    }

    /// The bytes of `errors` and `pointer`.
    fn bytes(&self) -> usize {
        let error_bytes: usize = self
            .errors
            .iter()
            .map(|error| error.pointer.len() + error.code.len() + error.detail.len())
            .sum();
        error_bytes + self.pointer.as_ref().map_or(0, String::len)
    }
}

impl Refusal {
    /// A refusal whose code has no variant of its own.
    #[must_use]
    pub fn with_code(code: &str, detail: String) -> Self {
        Self::EarlyRejection(Box::new(EarlyRejection {
            code: code.to_owned(),
            detail,
            pointer: None,
            errors: Vec::new(),
        }))
    }

    /// The stable code (`docs/reference/api.md`, Conventions).
    #[must_use]
    pub fn code(&self) -> &str {
        match self {
            Self::EarlyRejection(declined) => &declined.code,
            Self::TopicNotFound(_) => "topic_not_found",
            Self::SubscriptionNotFound(_) => "subscription_not_found",
            Self::QueueNotFound(_) => "queue_not_found",
            Self::PluginNotFound(_) => "plugin_not_found",
            Self::AlreadyExists(_) => "already_exists",
            Self::InUse(_) => "in_use",
            Self::PreconditionFailed(_) => "precondition_failed",
            Self::TopicCycle(_) => "topic_cycle",
            Self::TooManyHops(_) => "too_many_hops",
            Self::LimitReached(..) => "limit_reached",
            Self::StalePlan(_) => "stale_version",
            Self::QueueFull(_) => "queue_full",
            Self::KeyReused => "idempotency_key_reused",
            Self::ReceiptExpired => "receipt_expired",
            Self::ReceiptInvalid => "receipt_invalid",
            Self::ParkedFull => "parked_full",
            Self::CannotRedrive(_) => "cannot_redrive",
            Self::OutboxFull(_) => "overloaded",
            Self::Partitioned(_) => "conflicting_settings",
            Self::OtherPartition(_) | Self::QueueMoving(_) => "queue_moving",
            Self::MoveInProgress(_) => "move_in_progress",
            Self::KindsDiffer(_) => "kinds_differ",
            Self::MessageNotFound(_) => "message_not_found",
            Self::MessageLeased(_) => "message_leased",
            Self::TransactionNotFound(_) => "transaction_not_found",
            Self::TransactionClosed(_) => "transaction_closed",
            Self::DeadLetterCycle(_) => "dead_letter_cycle",
            Self::DeadLetterNotAllowed { .. } => "dead_letter_not_allowed",
            Self::RedriveRunning(_) => "redrive_running",
            Self::RedriveNotFound(_) => "redrive_not_found",
            Self::AlarmNotFound(_) => "alarm_not_found",
            Self::NotifierNotFound(_) => "notifier_not_found",
            Self::SilenceNotFound(_) => "silence_not_found",
            Self::ScheduleNotFound(_) => "schedule_not_found",
            Self::UserNotFound(_) => "user_not_found",
            Self::TeamNotFound(_) => "team_not_found",
            Self::PolicyNotFound(_) => "policy_not_found",
            Self::KeyNotFound(_) => "key_not_found",
            Self::AccountNotFound(_) => "account_not_found",
            Self::CollaboratorNotFound(_) => "collaborator_not_found",
            Self::OtherAccount(_) => "other_account",
            Self::DefaultAccountOnly(_) => "default_account_only",
            Self::EventsNotStored(_) => "events_not_stored",
            Self::RedoRunning(_) => "redo_running",
            Self::LinkNotFound(_) => "link_not_found",
            Self::LookupNotFound(_) => "lookup_not_found",
            Self::StateNotEmpty => "state_not_empty",
            Self::ImportNotFound => "import_not_found",
            Self::LinkMoved => "precondition_failed",
            Self::TopicMoving => "topic_moving",
            Self::RedoNotFound => "redo_not_found",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn declined(pointer: usize, errors: usize) -> EarlyRejection {
        let problem = Problem::new("/data/n", "schema_violation", "x".repeat(1_000));
        EarlyRejection {
            code: "schema_violation".to_owned(),
            detail: "it breaks the schema".to_owned(),
            pointer: Some("p".repeat(pointer)),
            errors: vec![problem; errors],
        }
    }

    #[test]
    fn a_stored_rejection_is_shortened_only_when_it_is_long() {
        let short = declined(10, 3);
        assert_eq!(short.clone().shortened(), short);
        let many = declined(10, 32).shortened();
        assert_eq!((many.errors.len(), many.pointer.is_some()), (3, true));
        let far = declined(1 << 20, 32).shortened();
        assert_eq!((far.errors.len(), far.pointer), (0, None));
    }
}
