//! The findings of a diagnosis, for one queue or for all resources.

use serde::Serialize;
use utoipa::ToSchema;

use crate::observe::metric::{Object, Stats};
use crate::{Advice, with_stats};

/// What needs attention in an account and its cluster.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[schema(as = AccountDiagnosis)]
pub struct Diagnosis {
    /// The findings, the worst first; empty if nothing needs attention.
    pub findings: Vec<ResourceFinding>,
    /// The number of further resources whose stats suggest a problem, but that were not examined.
    pub unexamined: u64,
    /// Whether the caller may not read all resources, so that some are left out.
    pub partial: bool,
    /// Totals over all resources.
    pub summary: Summary,
}

/// Totals over all resources that the caller may see.
#[derive(Clone, Debug, Default, Serialize, ToSchema)]
#[schema(as = DiagnosisSummary)]
pub struct Summary {
    /// Ready messages in dead-letter queues.
    pub dead_letters: u64,
    /// The number of queues that hold them.
    pub dead_letter_queues: u64,
    /// Parked events.
    pub parked: u64,
    /// The number of subscriptions that hold them.
    pub parked_subscriptions: u64,
    /// The queue with the oldest ready message, other than a dead-letter queue.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oldest_queue: Option<String>,
    /// The age of that message.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oldest_seconds: Option<u64>,
}

/// A finding with the resource that it is about.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
pub struct ResourceFinding {
    /// `queue`, `topic`, `subscription`, `plugin`, `lookup`, `link`, `user`, `group`, `node` or
    /// `account`.
    pub kind: &'static str,
    /// The name of the resource, as in `GET /v1/history`.
    pub name: String,
    /// The finding.
    #[serde(flatten)]
    pub finding: Finding,
}

impl Finding {
    /// Sets the advice.
    #[must_use]
    pub fn with(self, advice: impl Into<Advice>) -> Self {
        let Advice { text, commands } = advice.into();
        Self {
            fix: Some(text),
            commands,
            ..self
        }
    }

    /// Adds the resource that the finding is about.
    #[must_use]
    pub fn about(self, kind: Object, name: &str) -> ResourceFinding {
        ResourceFinding {
            kind: with_stats!(kind, S => <S as Stats>::KIND),
            name: name.to_owned(),
            finding: self,
        }
    }
}

/// A finding of a diagnosis.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
pub struct Finding {
    /// The code of the finding.
    pub code: Cause,
    /// The severity of the finding.
    pub severity: Severity,
    /// A short description.
    pub text: String,
    /// The measurements that support the finding.
    pub evidence: Evidence,
    /// The recommended action; absent if none is needed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fix: Option<String>,
    /// The `millrace` commands that `fix` has in backticks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub commands: Vec<String>,
}

/// The possible findings, in the order in which a diagnosis lists them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// A group has stopped applying its log.
    GroupHalted,
    /// The disk of a node does not complete its writes.
    DiskStalled,
    /// A certificate of a node has expired, or expires soon.
    CertificateEnds,
    /// Two running nodes cannot reach each other.
    NodesCutOff,
    /// A node runs on an older copy of its data.
    NodeRolledBack,
    /// A replica has stopped, because its leader's log contradicts the entries that it has applied.
    ReplicaConflict,
    /// The replicas of a group have different rows.
    ReplicasDiffer,
    /// A group has no leader.
    NoLeader,
    /// A node refuses events because its disk is full.
    DiskFull,
    /// A node is unreachable.
    NodeAway,
    /// A node has damaged data, or has repaired some.
    DataDamaged,
    /// The clocks of two nodes differ.
    ClockOffset,
    /// The time of a group differs from the nodes' clocks.
    GroupTimeOffset,
    /// The account refuses events because it has reached its storage quota.
    AccountFull,
    /// The cluster is on hold after a restore.
    OnHold,
    /// A node cannot unseal a secret lookup that is in use.
    LookupUnreadable,
    /// All pushes to the queue's endpoint fail.
    PushFails,
    /// The queue rejects new events.
    Full,
    /// A subscription cannot process its next event.
    SubscriptionBlocked,
    /// A link has an error.
    LinkFails,
    /// The disk of a node is nearly full.
    DiskLow,
    /// A topic has dropped retained events for lack of disk space.
    EventsDroppedEarly,
    /// Each new event deletes the oldest message.
    DropsOldest,
    /// The queue is full, and new deliveries go to its dead-letter queue.
    Overflows,
    /// The queue is paused.
    QueuePaused,
    /// Ready messages wait because the queue has reached its `max_leased`.
    QueueLimited,
    /// All ready messages have keys that have reached `max_leased_per_key`.
    KeysLimited,
    /// Messages are ready, but no consumer is receiving.
    NoReceivers,
    /// The limit of leased messages is reached.
    LeasedLimit,
    /// Messages are leased, and the ready ones have not been received for long.
    ReceiversStalled,
    /// The ready messages of a FIFO queue wait behind delayed ones.
    KeysBlocked,
    /// More messages expire than are acked.
    MessagesExpire,
    /// Pushing is paused.
    PushPaused,
    /// A subscription that delivers to the queue is blocked or throttled.
    FeedStalled,
    /// A topic refuses at least half of its events.
    PublishesRefused,
    /// A topic has refused whole requests that their senders are unlikely to repeat.
    RequestsRefused,
    /// A topic refuses all deliveries to its webhook, because it has no usable secret.
    WebhookClosed,
    /// A topic has refused all recent deliveries to its webhook.
    WebhookRefused,
    /// The sender of a topic's webhook retries for longer than the topic deduplicates.
    WebhookWindowShort,
    /// A subscription delivers to a topic whose admission does not run for its events.
    AdmissionBypassed,
    /// A subscription has parked events.
    Parked,
    /// A plugin fails on events that are skipped or rejected.
    PluginFails,
    /// A queue has had no event from a topic since a change.
    DeliveriesStopped,
    /// A queue has had no event of one type since a change.
    TypeStopped,
    /// A field that a rule reads has vanished from many events, or has changed its type.
    FieldChanged,
    /// Many events violate a schema that only warns.
    SchemaViolated,
    /// A guard has rolled a change back.
    ChangeRolledBack,
    /// A change is on trial, or waits for cursors.
    ChangeOpen,
    /// A subscription is paused.
    SubscriptionPaused,
    /// A link is paused.
    LinkPaused,
    /// A link has moved rejected events to its dead-letter queue.
    LinkRejected,
    /// A subscription is throttled.
    SubscriptionSlowed,
    /// The credentials of a link expire soon.
    LinkCredentialsExpiring,
    /// A key that is in use has expired, or expires soon.
    KeyEnds,
    /// The queue holds dead letters from other queues.
    DeadLetters,
    /// The endpoint accepts some pushes, but many need retries.
    PushRetries,
    /// Many messages are redelivered repeatedly.
    LeasesEndTooSoon,
    /// One message is redelivered repeatedly.
    Poison,
    /// Messages become dead letters.
    DeadLettersGrow,
    /// Messages arrive faster than they are acked.
    ReceiversSlower,
    /// A subscription delivers much more than before.
    FeedJumped,
    /// The queue is nearly full.
    NearlyFull,
    /// A running node does not respond to another one, or not always.
    NodeUnsteady,
    /// The disk of a node syncs slowly.
    DiskSlow,
    /// A node keeps restarting plugin instances for lack of memory.
    PluginsRestart,
    /// A replica lacks many log entries.
    MemberBehind,
    /// A group has fewer replicas than it should.
    TooFewReplicas,
    /// The placement controller has a problem that no move can fix.
    Placement,
    /// A node runs an older release than others.
    VersionsDiffer,
    /// `--format-version-max` keeps the cluster from using the newest format.
    FormatHeld,
    /// Several versions of a lookup are in force.
    LookupVersionsDiffer,
    /// A filter may match fewer events than when it was set.
    FilterMayHaveChanged,
    /// Many jq rules of a topic begin with a test that a filter does faster.
    FiltersMissing,
    /// A topic's size limit ends its retention early.
    RetentionCutShort,
    /// An alarm is firing.
    AlarmFires,
    /// The queue is moving to another group.
    Moving,
    /// No message is ready yet.
    AllDelayed,
    /// The queue is growing, and the cause is not known yet.
    Grows,
    /// The queue is draining.
    Drains,
    /// The queue has no messages.
    Empty,
    /// The queue's size is stable.
    Steady,
}

/// The severity of a finding, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Messages are lost or stuck.
    Bad,
    /// Needs attention.
    Warn,
    /// Informational.
    Info,
    /// Healthy.
    Good,
}

/// The measurements that support a finding.
#[derive(Clone, Debug, Default, PartialEq, Serialize, ToSchema)]
pub struct Evidence {
    /// Number of affected messages.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub messages: Option<u64>,
    /// Duration, in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seconds: Option<u64>,
    /// Growth of the queue in messages per second; negative if it shrinks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub per_second: Option<f64>,
    /// A share, from 0 to 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ratio: Option<f64>,
    /// The error behind the finding, such as the status of the last push.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
    /// The resources involved.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub names: Vec<String>,
}
