//! The format version of a cluster, which determines its data formats and enabled features.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A version of everything that nodes write: files, log entries and peer messages. The members of a
/// cluster agree on one version, which can only be raised, by
/// [`CatalogCommand::RaiseVersion`](crate::log::command::CatalogCommand).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FormatVersion(pub u16);

impl FormatVersion {
    /// The oldest that this broker reads and writes.
    pub const MIN: Self = Self(1);
    /// The newest that this broker reads and writes. There is no format 4: that number means "the
    /// newest" in the settings of release 0.1.0.
    pub const MAX: Self = Self(7);
    /// The number after the newest. It changes no format and enables only [`Feature::Rehearsal`].
    /// Nodes configured to support it go through a whole upgrade, so that tests can exercise the
    /// feature gate.
    pub const REHEARSAL: Self = Self(Self::MAX.0 + 1);

    /// Whether `feature` is on in a cluster of this version.
    #[must_use]
    pub fn has(self, feature: Feature) -> bool {
        feature.since() <= self
    }
}

impl Default for FormatVersion {
    fn default() -> Self {
        Self::MIN
    }
}

impl fmt::Display for FormatVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A feature that is off until every member of the cluster supports it. Check
/// [`Catalog::has`](crate::Catalog::has) before proposing a command that uses it. A new command is
/// applied without a check; a changed rule checks the format that its group has adopted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// Has no effect. Tests of the feature gate observe it being enabled.
    Rehearsal,
    /// Only a transaction queue can commit or roll back an entry.
    CheckedTransactions,
    /// `drop_oldest` drops a bounded number of entries per arrival; ticks drop the rest.
    BoundedOverflow,
    /// An entry that was never received waits while another entry of its FIFO key is held.
    ExclusiveKeys,
    /// A lease can be returned without counting as a receive.
    UncountedReturn,
    /// Message ids are unique across brokers and restores.
    UniqueIds,
    /// A message body that is JSON with white space around it is stored as JSON.
    PaddedJson,
    /// SQS receipt handles are hexadecimal.
    HexReceipts,
    /// The command that stores messages of another broker.
    Import,
    /// A rewind stops when its queue is full.
    BoundedRewind,
    /// A queue is closed before it is deleted for being empty or idle.
    ClosedDeletes,
    /// A push can have custom headers and its own certificate authority.
    PushCredentials,
    /// A receive drops the expired entries that it finds, without waiting for a tick.
    ExpiryOnReceive,
    /// Redrives proceed in sequence order and keep a cursor.
    RedriveCursor,
    /// A move hands over the redrives and the acked entries of a queue.
    CompleteMoves,
    /// A purge forgets the deduplication ids of the entries that it drops, and no others.
    ExactPurge,
    /// Resting entries of a FIFO queue do not count as leases.
    RestingLimit,
    /// A late ack deletes an unreceived dead letter, and a late extend renews an ended lease.
    LateSettlement,
    /// Message attributes that escaping would make too large are stored in base64.
    PackedAttributes,
    /// The patterns of a schema may have ECMA-262's `[^]`, `[]` and further escapes.
    EcmaPatterns,
    /// The command that runs another command once for an idempotency key.
    KeyedRequests,
    /// A step of a cron expression may start at a single number, as in `0/5`.
    CronSteps,
    /// The policy of a queue or topic can depend on TLS, have exceptions, and deny topics.
    PolicyConditions,
    /// Topics record outputs by their content, and keep earlier deliveries of an event through
    /// redos, replays and redrives. A replay takes events off the parked list.
    DeliveryRecord,
    /// A subscription, a canary or a redo can have several plugins.
    Pipelines,
    /// An empty pipeline is a version: it can be a canary, have one, be restored, or run a redo.
    EmptyPipelines,
    /// A trial can have a stateful version on one side only.
    MixedTrials,
    /// A topic has a history of its admission plugins, and can have one on trial.
    AdmissionDeployments,
    /// The catalog has a layout: nodes join by themselves, and hold only some of the groups.
    Layout,
    /// Topics move between groups.
    TopicMoves,
    /// A queue can have several partitions.
    Partitions,
    /// A node forwards acknowledgements and the next receive in one request.
    SettleAndReceive,
    /// The command that redrives selected dead letters.
    SelectiveRedrive,
    /// Nodes ask each other for the recent attempts of a push queue.
    PushAttempts,
    /// Links, with their commands, queries, reports and alarms.
    Links,
    /// A repair drops no message, ignores an expiry that has passed, and respects the limits of
    /// queues in other groups. `max_bytes` counts entries that are moving.
    SafeRepairs,
    /// A move copies entries in two passes, and its queue delivers and expires acked entries
    /// meanwhile.
    TwoPassMoves,
    /// The queries for the size of a topic or queue, and for the events of a moving topic.
    MoveQueries,
    /// A cluster can be on hold, and distinguishes its receipts and transaction ids from those
    /// before its restore.
    Recovery,
    /// Links keep the state of pulled messages, give their dead letters a reason, and store what
    /// they have transferred and lost. A topic or queue has a limited number of streams.
    AccountableLinks,
    /// A trial can have its own destinations, and the history of deployments records them.
    VersionedDestinations,
    /// A redo can give its messages new ids.
    RedoIds,
    /// A schema can refer to its anchors and embedded ids.
    SchemaAnchors,
    /// A queue can be paused and can limit its leases, a receive can limit each key, a fair queue
    /// shares a receive among its keys, and a nack can give a dead letter its reason.
    FlowControl,
    /// A topic's admission can be a pipeline, and can have filters and transforms.
    AdmissionPipelines,
    /// A topic can accept signed webhooks.
    IncomingWebhooks,
    /// Stateful plugins can set timers.
    Timers,
    /// In a filter on message attributes, `exists: false` matches only events that have one.
    StrictAbsence,
    /// A filter can choose what `exists: false` means, and keeps its meaning from earlier formats.
    AbsenceSetting,
    /// An inbound link can let a full `drop_oldest` queue drop messages.
    DroppingLinks,
    /// An entry that keeps failing backs off and lets others pass. An entry records since when it
    /// is ready. A push that runs out of attempts makes a dead letter for its receives.
    FailingMessages,
    /// A digest of what admission may redact is keyed: a webhook's default id, and the digest of a
    /// request with an idempotency key.
    KeyedDigests,
    /// A node can be asked whether it has compiled plugins.
    CompileQueries,
    /// Subscriptions and admissions store numbered versions, and timers name theirs. A trial can
    /// have its own filter, a fallback and steps.
    Versions,
    /// A redo counts the events that were consumed, and can leave them out.
    SelectiveRedos,
    /// An import of a plugin's state is staged, and becomes visible at once.
    StagedImports,
    /// A resource records the project that wrote it.
    Projects,
    /// A node can be asked for the webhook deliveries that it has refused.
    RefusalQueries,
    /// Webhooks of Slack, Shopify, GitLab, Zoom and Paddle, and `hmac` settings for such senders.
    MoreSenders,
    /// A topic or queue can ignore unknown query parameters.
    LenientQueries,
    /// A push can get its token with OAuth 2 client credentials.
    PushOAuth,
    /// A fair queue with very many waiting keys takes several entries of a key in each turn.
    LongerTurns,
    /// Topics and subscriptions change together, and an event stores the side that it took.
    Changes,
    /// Nodes report the use of expiring keys, users have series, and more alarms are built in.
    /// A timer set before format 5 still runs the later stages of its pipeline.
    Health,
    /// A node can ask the catalog's leader to postpone changes.
    PostponedChanges,
    /// Lookups, with their commands, the pins of stages, their import and their kind in policies.
    Lookups,
    /// Splits are stored whole, a queue can overflow into its dead-letter queue, waiting retries can
    /// be sent now, and pushes have `reject_statuses` and further OAuth fields. A queue records since
    /// when it has had its dead-letter queue. Nodes report refused publishes and pushed events.
    Pressure,
    /// A message names its event, and a topic records an event's delay. The catalog keeps former
    /// subscriptions whole. A redo records the revision of each decision and its counts, and keeps
    /// the order of FIFO keys. A change records the former settings of the queues altered with it.
    Repairs,
    /// A deployment has the terms of a change's trial, and nodes report the same evidence for both.
    /// A rollback or revert ends the trials in its way.
    Guards,
    /// A group records its offset from real time, and deliveries carry the time of their source.
    TimeSync,
    /// The tables record where recent terms began, which shows the history of a snapshot.
    TermStarts,
    /// A leader names the topic that drops retained events for lack of disk space.
    TopicRelief,
    /// A receive can pass over the entries that were received before.
    UntriedReceives,
    /// A plugin version records the version that its component declares, and nodes can be asked for
    /// the log of all versions of a plugin.
    DeclaredVersions,
    /// Groups record the exits of messages. A resend is on the record of its events, and a rewind
    /// has an end.
    History,
    /// Retained events and their messages can be erased, and keys of a plugin's state deleted.
    Erasure,
    /// The catalog orders scrubs, and nodes report the time as of which their files are clean.
    Scrubs,
    /// Topics have the series of changed fields and forwarded events, which nodes report.
    FieldChanges,
    /// A notifier can get all built-in alarms.
    BuiltInNotifiers,
    /// A table records the name of its key, and an account can limit the bytes of its lookups.
    TableShapes,
    /// A push can publish to a topic, which records that. No write may close a loop through it.
    Feeds,
}

impl Feature {
    /// The version that introduced it.
    #[must_use]
    #[expect(
        clippy::too_many_lines,
        reason = "a table with one row for each feature"
    )]
    pub const fn since(self) -> FormatVersion {
        match self {
            Self::Rehearsal => FormatVersion::REHEARSAL,
            Self::Repairs
            | Self::Guards
            | Self::TimeSync
            | Self::TermStarts
            | Self::TopicRelief
            | Self::UntriedReceives
            | Self::DeclaredVersions
            | Self::History
            | Self::Erasure
            | Self::Scrubs
            | Self::FieldChanges
            | Self::BuiltInNotifiers
            | Self::TableShapes
            | Self::Feeds => FormatVersion(7),
            // This list is final since release 0.5.0.
            Self::Changes
            | Self::Health
            | Self::PostponedChanges
            | Self::Lookups
            | Self::Pressure => FormatVersion(6),
            // This list is final since release 0.4.0.
            Self::AbsenceSetting
            | Self::DroppingLinks
            | Self::FailingMessages
            | Self::KeyedDigests
            | Self::CompileQueries
            | Self::Versions
            | Self::SelectiveRedos
            | Self::StagedImports
            | Self::Projects
            | Self::RefusalQueries
            | Self::MoreSenders
            | Self::LenientQueries
            | Self::PushOAuth
            | Self::LongerTurns => FormatVersion(5),
            // This list is final since release 0.3.0.
            Self::SafeRepairs
            | Self::StrictAbsence
            | Self::TwoPassMoves
            | Self::MoveQueries
            | Self::Recovery
            | Self::AccountableLinks
            | Self::VersionedDestinations
            | Self::RedoIds
            | Self::SchemaAnchors
            | Self::FlowControl
            | Self::AdmissionPipelines
            | Self::IncomingWebhooks
            | Self::Timers => FormatVersion(3),
            // This list is final since release 0.2.0.
            Self::CheckedTransactions
            | Self::BoundedOverflow
            | Self::ExclusiveKeys
            | Self::UncountedReturn
            | Self::UniqueIds
            | Self::PaddedJson
            | Self::HexReceipts
            | Self::Import
            | Self::ClosedDeletes
            | Self::PushCredentials
            | Self::ExpiryOnReceive
            | Self::RedriveCursor
            | Self::CompleteMoves
            | Self::ExactPurge
            | Self::RestingLimit
            | Self::LateSettlement
            | Self::PackedAttributes
            | Self::EcmaPatterns
            | Self::KeyedRequests
            | Self::CronSteps
            | Self::PolicyConditions
            | Self::AdmissionDeployments
            | Self::DeliveryRecord
            | Self::Pipelines
            | Self::EmptyPipelines
            | Self::MixedTrials
            | Self::Layout
            | Self::Partitions
            | Self::SettleAndReceive
            | Self::TopicMoves
            | Self::SelectiveRedrive
            | Self::PushAttempts
            | Self::Links
            | Self::BoundedRewind => FormatVersion(2),
        }
    }
}

const _: () = assert!(FormatVersion::MIN.0 <= FormatVersion::MAX.0);
const _: () = assert!(FormatVersion::MAX.0 < FormatVersion::REHEARSAL.0);

/// The message for data of version `found` in a broker that reads up to `max`, with advice.
#[must_use]
pub fn newer(what: &str, found: impl fmt::Display, max: impl fmt::Display) -> String {
    format!(
        "{what} was written by a newer broker (format {found}); this one reads up to {max}: start the newer broker, or restore a backup"
    )
}
