//! Requests that are forwarded to the leader of a group, over at most one hop. `cluster::peer_port`
//! handles them.
//!
//! A node that does not lead refuses, and the sender looks for the leader again. A request that was
//! not sent, or was refused before it reached the log, is retried. A request without a response has
//! an unknown outcome, unless it changes nothing. A lost receive counts as changing nothing: its
//! entries come back when their leases end. One that its caller abandons returns them at once.

mod ask;
pub(crate) mod placement;

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use millrace_model::base::digest::Digest;
use millrace_model::config::queue::QueueCounters;
use millrace_model::jobs::cursor::Cursor;
use millrace_model::jobs::redrive::RedriveTask;
use millrace_model::log::command::Receive;
use millrace_model::log::command::Settle;
use millrace_model::log::outcome::Rewound;
use millrace_model::log::outcome::{Accepted, Lease};
use millrace_model::log::query::Footprint;
use millrace_model::log::query::{
    DeliveryRecords, EventRecord, EventState, HeldPage, ParkedEvent, PeekedEntry, RetainedEvents,
};
use millrace_model::messaging::decision::Decisions;
use millrace_model::messaging::exit::ExitPage;
use millrace_model::messaging::intake::FreeCapacity;
use millrace_model::messaging::partition::Handover;
use millrace_model::messaging::state;
use millrace_model::messaging::timer::TimerPage;
use millrace_model::observe::key_uses::LastUses;
use millrace_model::observe::plugin_log::{LogQuery, NodeLog};
use millrace_model::observe::push_status::PushHistory;
use millrace_model::observe::refusals::{RefusalCounts, RefusalsByTopic};
use millrace_model::observe::report::Report;
use millrace_model::ports::{GroupStatus, LeasedEvent};
use millrace_model::rollout::backtest::BacktestsWanted;
use millrace_model::rollout::change::{Acceptance, ChangeScore, Hazards};
use millrace_model::rollout::redo::RedoTask;
use millrace_model::rollout::score::{DeploymentId, Score, TimerScore};
use millrace_model::{
    Fault, FormatVersion, GroupId, Outcome, PayloadRef, Query, QueryResponse, QueueId, Receipt,
    Refusal, Revision, SubscriptionId, Timestamp, TopicId, Unavailable,
};
use serde::{Deserialize, Serialize};

use super::trail::{self, CountedRecord, PlainRecord};
use crate::group::members::{GroupChange, GroupChangeError};
use crate::peer::message::cut;
use crate::peer::records::LogMark;

pub(crate) use ask::{ask, ask_for_leases, read_result, send_read, send_write, write_result};

/// A request to another node, usually a group's leader. Variants are only ever added at the end.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Commits commands. Each follows in binary form, with its payloads; `commands` has the lengths
    /// of these parts.
    Commit {
        group: GroupId,
        commands: Vec<Vec<u32>>,
    },
    /// Leases entries, waiting for the first.
    Receive {
        group: GroupId,
        #[serde(deserialize_with = "without_key_limit")]
        receive: Receive,
        wait_ms: u64,
    },
    /// Runs a query.
    Query { group: GroupId, query: Query },
    /// Reads stored events.
    Payloads {
        group: GroupId,
        places: Vec<PayloadRef>,
    },
    /// Returns the index that a replica must apply before a linearizable read.
    ReadIndex { group: GroupId },
    /// Returns the group's status.
    Status { group: GroupId },
    /// Changes the members of the group.
    Change { group: GroupId, change: GroupChange },
    /// Records durably that data in this format may arrive. Since version 2.
    Prepare { version: FormatVersion },
    /// Returns the bytes that must be freed on the node's disk.
    DiskShortfall,
    /// Reads the log of the node's plugins.
    PluginLog(LogQuery),
    /// Returns the score of a deployment on the node.
    Score(DeploymentId),
    /// Returns the node's report.
    Report,
    /// Lists or cancels the node's backtests.
    Backtests(BacktestsWanted),
    /// A request about groups that only some nodes hold. Since format 2.
    Placement(placement::PlacementRequest),
    /// Settles leases, and leases what is ready then. Since format 2.
    SettleAndReceive {
        group: GroupId,
        will_wait: bool,
        #[serde(deserialize_with = "without_key_limit")]
        receive: Receive,
        settle: Settle,
    },
    /// The recent attempts of a push queue. Since format 2.
    PushAttempts(QueueId),
    /// The links that the node runs.
    Links,
    /// Returns the remaining capacity of the node's disk. Since format 3.
    Space,
    /// Reserves disk space for the move that began at `revision`. Since format 3.
    Reserve { revision: Revision, bytes: u64 },
    /// Returns the reasons why replicas on the node have halted. Since format 3.
    Halted,
    /// As `Score`, with the events on which only the new version failed. Since format 3.
    FullScore(DeploymentId),
    /// As `Receive`, with `max_per_key`. Since format 3.
    ReceivePerKey {
        group: GroupId,
        wait_ms: u64,
        receive: Receive,
    },
    /// As `SettleAndReceive`, with `max_per_key`. Since format 3.
    SettleAndReceivePerKey {
        group: GroupId,
        will_wait: bool,
        settle: Settle,
        receive: Receive,
    },
    /// Returns whether the node still has to compile one of these components. Since format 5.
    LacksPlugins(Vec<String>),
    /// The recent refusals of a topic's webhook. Since format 5.
    WebhookRefusals(TopicId),
    /// The score of the step of a change that began at this revision. Since format 6.
    ChangeScore(Revision),
    /// The uses of expiring keys. Since format 6.
    KeyUses,
    /// Returns the node's vitals, and those of the `unreached` nodes. See `node::polls`.
    Vitals {
        last_mark: Option<LogMark>,
        unreached: Vec<u64>,
    },
    /// See `node::postponement`. Since format 6.
    PostponeChanges(std::time::Duration),
    /// As [`Request::PushAttempts`], with the ids of the events. Since format 6.
    PushedEvents(QueueId),
    /// Ends the pauses of a push queue. Since format 6.
    ResumePushes(QueueId),
    /// The publishes that were recently refused whole. Since format 6.
    Refusals,
    /// As [`Request::FullScore`], with the timers and total losses. Since format 7.
    GuardScore(DeploymentId),
    /// As [`Request::ChangeScore`], with the score of each member. Since format 7.
    MemberScores(Revision),
    /// The recent digests of a replica's rows. See `hosting::comparison`.
    RowDigests { group: GroupId, release: String },
    /// Returns the bytes that follow. See `node::packet_probes`.
    Echo,
    /// As [`Request::Vitals`], with a response that fits into a small packet.
    BriefVitals,
    /// As [`Request::Report`], with the forwarded events of each topic. Since format 7.
    FullReport,
}

impl Request {
    pub(crate) fn receive(group: GroupId, receive: Receive, wait_ms: u64) -> Self {
        match receive.max_per_key {
            None => Self::Receive {
                group,
                receive,
                wait_ms,
            },
            Some(_) => Self::ReceivePerKey {
                group,
                wait_ms,
                receive,
            },
        }
    }

    pub(crate) fn settle_and_receive(
        group: GroupId,
        settle: Settle,
        receive: Receive,
        will_wait: bool,
    ) -> Self {
        match receive.max_per_key {
            None => Self::SettleAndReceive {
                group,
                will_wait,
                receive,
                settle,
            },
            Some(_) => Self::SettleAndReceivePerKey {
                group,
                will_wait,
                settle,
                receive,
            },
        }
    }
}

/// Reads a receive whose `max_per_key` is unset, and so was not written.
fn without_key_limit<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Receive, D::Error> {
    let (queue, max, visibility_ms, nonce) = Deserialize::deserialize(from)?;
    Ok(Receive {
        queue,
        max,
        visibility_ms,
        nonce,
        max_per_key: None,
    })
}

/// The remaining capacity of a full disk. Commands without events always pass.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Remainder {
    /// Bytes available for events that another group has accepted.
    pub(crate) deliveries: u64,
    /// Bytes available for moves that have already begun.
    pub(crate) moves: u64,
}

/// The response to a [`Request`]. Variants are only ever added at the end.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Reply {
    /// The outcomes of commands, and the revision of the catalog after them.
    Outcomes(Vec<Result<Outcome, WireUnavailable>>, Revision),
    /// Leases; their events, of these lengths, follow.
    Received(Vec<Lease>, Vec<u32>),
    /// The reason why a receive was refused.
    Refused(Refusal),
    /// The result of a query.
    Answer(WireQueryResponse),
    /// Stored events of these lengths follow.
    Payloads(Vec<u32>),
    /// The read index.
    Index(u64),
    /// The group's status.
    Status(GroupStatus),
    /// The result of a change of the members.
    Changed(Result<(), GroupChangeError>),
    /// The request failed.
    Unavailable(WireUnavailable),
    /// The version is recorded. Since version 2.
    Prepared,
    /// Bytes that must be freed before the disk has enough space again.
    DiskShortfall {
        lacking: u64,
    },
    /// Lines of the log of the node's plugins.
    PluginLog(NodeLog),
    /// The score of a deployment on the node.
    Score(Score),
    /// The report of the node that was asked.
    Report(Box<Report>),
    /// A list of backtests. JSON, since their reports have parts of events.
    Backtests(Vec<u8>),
    /// The response to [`Request::Placement`].
    Placement(placement::PlacementReply),
    /// The outcome of the settlement, and the leases as in [`Reply::Received`].
    SettledAndReceived(Outcome, Vec<Lease>, Vec<u32>),
    PushAttempts(PushHistory),
    /// The activities of the node's links, as JSON.
    Links(Vec<u8>),
    /// `None` if the disk is not full.
    Space(Option<Remainder>),
    Reserved,
    Halted(BTreeMap<GroupId, String>),
    FullScore {
        score: Score,
        newly_failed: u64,
    },
    /// As [`Reply::FullScore`], once a timer has fired.
    TimedScore {
        score: Score,
        newly_failed: u64,
        timers: TimerScore,
    },
    LacksPlugins(bool),
    WebhookRefusals(RefusalCounts),
    ChangeScore(Box<ChangeScore>),
    KeyUses(LastUses),
    /// The response to [`Request::Vitals`], as JSON.
    Vitals(Vec<u8>),
    Postponed,
    PushedEvents(PushHistory, Vec<Option<String>>),
    PushesResumed,
    Refusals(RefusalsByTopic),
    GuardScore {
        score: Box<Score>,
        newly_failed: u64,
        timers: TimerScore,
        hazards: Hazards,
    },
    MemberScores(Box<ChangeScore>, BTreeMap<SubscriptionId, Score>),
    /// The digests by log index; `None` if the replica takes no part in the comparison.
    RowDigests(Option<BTreeMap<u64, Digest>>),
    /// The bytes of the request follow.
    Echo,
    FullReport(Box<Report>, Vec<(TopicId, u64)>),
}

/// The wire form of a [`QueryResponse`]. The catalog and audits are never sent.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum WireQueryResponse {
    Refused(Refusal),
    Component(Vec<u8>),
    Counters(QueueCounters),
    Peeked(Vec<PeekedEntry>),
    Parked(Vec<ParkedEvent>),
    /// Since version 3.
    #[serde(rename = "Remembered")]
    IdempotentResult(Option<Vec<Result<Accepted, Refusal>>>),
    /// Since version 3.
    Moving(u64),
    Events(RetainedEvents),
    Decisions(Option<Vec<Decisions>>),
    Leased(Vec<Receipt>),
    Redrives(Vec<RedriveTask>),
    LeasesOf(Vec<Lease>),
    LastUse(Timestamp),
    Trail(Vec<PlainRecord>),
    Cursor(Cursor, u64),
    State(Vec<state::Entry>),
    Redos(Vec<(SubscriptionId, RedoTask)>),
    Made(DeliveryRecords),
    Handover(Handover),
    #[serde(rename = "Vacancy")]
    FreeCapacity(FreeCapacity),
    Footprint(Footprint),
    Timers(TimerPage),
    Time(Timestamp),
    Acceptances(Vec<Acceptance>),
    Records(Vec<EventRecord>),
    Delays(Vec<(u64, Option<u64>)>),
    /// As `Trail`, if a record has the counts of a redo or an erasure. Since format 7.
    CountedTrail(Vec<CountedRecord>),
    Exits(ExitPage),
    Rewindable(Rewound),
    Held(HeldPage),
    EventStates(Vec<EventState>),
}

/// The wire form of `Unavailable`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum WireUnavailable {
    /// The node does not lead, or cannot confirm that it does. Nothing was done.
    NoQuorum,
    Overloaded,
    NotReady(String),
    OutcomeUnknown,
    StorageFull,
    Fault(String),
    TooLarge {
        bytes: u64,
        limit: u64,
    },
}

impl From<Unavailable> for WireUnavailable {
    fn from(unavailable: Unavailable) -> Self {
        match unavailable {
            Unavailable::NoQuorum => Self::NoQuorum,
            Unavailable::Overloaded => Self::Overloaded,
            Unavailable::NotReady(reason) => Self::NotReady(reason),
            Unavailable::OutcomeUnknown => Self::OutcomeUnknown,
            Unavailable::StorageFull => Self::StorageFull,
            Unavailable::Fault(fault) => Self::Fault(fault.to_string()),
            Unavailable::TooLarge { bytes, limit } => Self::TooLarge { bytes, limit },
        }
    }
}

impl From<WireUnavailable> for Unavailable {
    fn from(form: WireUnavailable) -> Self {
        match form {
            WireUnavailable::NoQuorum => Self::NoQuorum,
            WireUnavailable::Overloaded => Self::Overloaded,
            WireUnavailable::NotReady(reason) => Self::NotReady(reason),
            WireUnavailable::OutcomeUnknown => Self::OutcomeUnknown,
            WireUnavailable::StorageFull => Self::StorageFull,
            WireUnavailable::Fault(reason) => Fault::new("the leader of the group", reason).into(),
            WireUnavailable::TooLarge { bytes, limit } => Self::TooLarge { bytes, limit },
        }
    }
}

impl WireQueryResponse {
    /// The wire form of `answer`; `None` for answers that are never sent.
    pub(crate) fn of(answer: QueryResponse) -> Option<Self> {
        Some(match answer {
            QueryResponse::Refused(refusal) => Self::Refused(refusal),
            QueryResponse::Component(bytes) => Self::Component(bytes),
            QueryResponse::Counters(counters) => Self::Counters(counters),
            QueryResponse::Peeked(entries) => Self::Peeked(entries),
            QueryResponse::Parked(events) => Self::Parked(events),
            QueryResponse::IdempotentResult(results) => Self::IdempotentResult(results),
            QueryResponse::Moving(entries) => Self::Moving(entries),
            QueryResponse::Events(events) => Self::Events(events),
            QueryResponse::Decisions(decisions) => Self::Decisions(decisions),
            QueryResponse::Leased(receipts) => Self::Leased(receipts),
            QueryResponse::Redrives(redrives) => Self::Redrives(redrives),
            QueryResponse::LeasesOf(leases) => Self::LeasesOf(leases),
            QueryResponse::LastUse(at) => Self::LastUse(at),
            QueryResponse::Trail(records) => {
                trail::plain(trail::to_wire(records)).map_or_else(Self::CountedTrail, Self::Trail)
            }
            QueryResponse::Cursor(cursor, last) => Self::Cursor(cursor, last),
            QueryResponse::State(entries) => Self::State(entries),
            QueryResponse::Redos(redos) => Self::Redos(redos),
            QueryResponse::Made(made) => Self::Made(made),
            QueryResponse::Handover(position) => Self::Handover(position),
            QueryResponse::FreeCapacity(capacity) => Self::FreeCapacity(capacity),
            QueryResponse::Footprint(footprint) => Self::Footprint(footprint),
            QueryResponse::Timers(page) => Self::Timers(page),
            QueryResponse::Records(events) => Self::Records(events),
            QueryResponse::Delays(delays) => Self::Delays(delays),
            QueryResponse::Acceptances(events) => Self::Acceptances(events),
            QueryResponse::Time(at) => Self::Time(at),
            QueryResponse::Exits(page) => Self::Exits(page),
            QueryResponse::Rewindable(count) => Self::Rewindable(count),
            QueryResponse::Held(page) => Self::Held(page),
            QueryResponse::EventStates(states) => Self::EventStates(states),
            QueryResponse::Catalog(_) | QueryResponse::Audit(_) => return None,
        })
    }
}

impl From<WireQueryResponse> for QueryResponse {
    fn from(form: WireQueryResponse) -> Self {
        match form {
            WireQueryResponse::Refused(refusal) => Self::Refused(refusal),
            WireQueryResponse::Component(bytes) => Self::Component(bytes),
            WireQueryResponse::Counters(counters) => Self::Counters(counters),
            WireQueryResponse::Peeked(entries) => Self::Peeked(entries),
            WireQueryResponse::Parked(events) => Self::Parked(events),
            WireQueryResponse::IdempotentResult(results) => Self::IdempotentResult(results),
            WireQueryResponse::Moving(entries) => Self::Moving(entries),
            WireQueryResponse::Events(events) => Self::Events(events),
            WireQueryResponse::Decisions(decisions) => Self::Decisions(decisions),
            WireQueryResponse::Leased(receipts) => Self::Leased(receipts),
            WireQueryResponse::Redrives(redrives) => Self::Redrives(redrives),
            WireQueryResponse::LeasesOf(leases) => Self::LeasesOf(leases),
            WireQueryResponse::LastUse(at) => Self::LastUse(at),
            WireQueryResponse::Trail(records) => Self::Trail(trail::from_wire(records)),
            WireQueryResponse::CountedTrail(records) => Self::Trail(trail::from_wire(records)),
            WireQueryResponse::Cursor(cursor, last) => Self::Cursor(cursor, last),
            WireQueryResponse::State(entries) => Self::State(entries),
            WireQueryResponse::Redos(redos) => Self::Redos(redos),
            WireQueryResponse::Made(made) => Self::Made(made),
            WireQueryResponse::Handover(position) => Self::Handover(position),
            WireQueryResponse::FreeCapacity(capacity) => Self::FreeCapacity(capacity),
            WireQueryResponse::Footprint(footprint) => Self::Footprint(footprint),
            WireQueryResponse::Timers(page) => Self::Timers(page),
            WireQueryResponse::Records(events) => Self::Records(events),
            WireQueryResponse::Delays(delays) => Self::Delays(delays),
            WireQueryResponse::Acceptances(events) => Self::Acceptances(events),
            WireQueryResponse::Time(at) => Self::Time(at),
            WireQueryResponse::Exits(page) => Self::Exits(page),
            WireQueryResponse::Rewindable(count) => Self::Rewindable(count),
            WireQueryResponse::Held(page) => Self::Held(page),
            WireQueryResponse::EventStates(states) => Self::EventStates(states),
        }
    }
}

/// Pairs the leases of a response with their events.
///
/// # Errors
/// `InvalidData` when events are missing.
pub(crate) fn messages(
    leases: Vec<Lease>,
    lengths: Vec<u32>,
    events: Bytes,
) -> io::Result<Vec<LeasedEvent>> {
    let events = cut(events, lengths)?;
    if events.len() != leases.len() {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let pairs = leases.into_iter().zip(events);
    Ok(pairs
        .map(|(lease, event)| LeasedEvent { lease, event })
        .collect())
}
