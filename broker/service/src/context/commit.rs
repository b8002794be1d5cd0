//! Commits commands and runs queries, with typed results.

use millrace_model::auth::audit::ChainedRecord;
use millrace_model::config::queue::QueueCounters;
use millrace_model::jobs::cursor::Cursor;
use millrace_model::jobs::redrive::RedriveTask;
use millrace_model::log::command::TypedCommand;
use millrace_model::log::outcome::{Accepted, Lease};
use millrace_model::log::query::{DeliveryRecords, ParkedEvent, PeekedEntry, RetainedEvents};
use millrace_model::rollout::redo::RedoTask;
use millrace_model::{
    Command, Decisions, GroupId, Outcome, Proposal, Query, QueryResponse, Receipt, Refusal,
    SubscriptionId, Timestamp, messaging::state,
};

use crate::{Context, ServiceError};

/// The result of a command or query. The inner error is the group's refusal.
pub(crate) type GroupResult<T> = Result<Result<T, Refusal>, ServiceError>;

impl Context {
    /// Commits a command.
    pub(crate) async fn commit<C: TypedCommand>(
        &self,
        group: GroupId,
        proposal: Proposal<C>,
    ) -> GroupResult<C::Outcome> {
        let proposal = Proposal {
            command: proposal.command.into(),
            payloads: proposal.payloads,
        };
        self.commit_any(group, proposal, C::from_outcome).await
    }

    /// Commits a command without payloads.
    pub(crate) fn commit_bare<C: TypedCommand>(
        &self,
        group: GroupId,
        command: C,
    ) -> impl Future<Output = GroupResult<C::Outcome>> {
        self.commit(group, Proposal::bare(command))
    }

    /// Commits any command. `read` extracts the command's result from the outcome.
    pub(crate) fn commit_any<T>(
        &self,
        group: GroupId,
        proposal: Proposal,
        read: fn(Outcome) -> Option<T>,
    ) -> impl Future<Output = GroupResult<T>> {
        let is_repair = is_repair(&proposal.command);
        self.commit_as(group, proposal, is_repair, read)
    }

    /// As [`Self::commit_any`]. `is_repair` says whether the events were accepted before.
    pub(crate) async fn commit_as<T>(
        &self,
        group: GroupId,
        mut proposal: Proposal,
        is_repair: bool,
        read: fn(Outcome) -> Option<T>,
    ) -> GroupResult<T> {
        let (relay, bounded) = {
            let addressed = self.addressed(group, &proposal.command);
            let bounded = self.bounded_elsewhere(group, &addressed, is_repair);
            (self.relay_of(group, addressed, &bounded), bounded)
        };

        // Bounded queues in other groups need their free capacity in the command. A repair keeps
        // others away from them until its deliveries have arrived.
        let _guards = if is_repair && !bounded.is_empty() {
            Box::pin(self.lock_for_repair(&bounded)).await
        } else {
            Vec::new()
        };
        if !bounded.is_empty() {
            proposal.command = Box::pin(self.with_vacancies(&bounded, proposal.command)).await?;
        }

        let committing = self.log().commit(group, check_readable(proposal)?);
        let result = match committing.await? {
            Outcome::Refused(refusal) => return Ok(Err(refusal)),
            outcome => read(outcome),
        };

        if let Some(relay) = relay {
            self.log().relayed(group, relay).await?;
        }

        let result = result
            .ok_or_else(|| ServiceError::bug("a command returned an outcome of the wrong type"));
        result.map(Ok)
    }

    /// Queries a group. `T` is the result type of that kind of query.
    pub(crate) async fn read<T: QueryResult>(
        &self,
        group: GroupId,
        query: Query,
    ) -> GroupResult<T> {
        let wrong = || ServiceError::bug("a query returned a result of the wrong type");
        match self.log().query(group, query).await? {
            QueryResponse::Refused(refusal) => Ok(Err(refusal)),
            answer => T::of(answer).map(Ok).ok_or_else(wrong),
        }
    }
}

/// Returns whether all events of a command were accepted before. A cursor's step may be either.
fn is_repair(command: &Command) -> bool {
    match command {
        Command::RedriveParked(_)
        | Command::Redo(_)
        | Command::CorrectEvents(_)
        | Command::RedriveStep(_)
        | Command::RedriveSelected(_) => true,
        Command::Idempotent(keyed) => keyed.command.as_deref().is_some_and(is_repair),
        _ => false,
    }
}

/// The content of one variant of [`QueryResponse`].
pub(crate) trait QueryResult: Sized {
    /// Returns `None` for another variant.
    fn of(answer: QueryResponse) -> Option<Self>;
}

macro_rules! query_results {
    ($($variant:ident => $result:ty,)*) => {$(
        impl QueryResult for $result {
            fn of(answer: QueryResponse) -> Option<Self> {
                match answer {
                    QueryResponse::$variant(result) => Some(result),
                    _ => None,
                }
            }
        }
    )*};
}

query_results! {
    Acceptances => Vec<millrace_model::rollout::change::Acceptance>,
    Component => Vec<u8>,
    Records => Vec<millrace_model::log::query::EventRecord>,
    Counters => QueueCounters,
    Decisions => Option<Vec<Decisions>>,
    Delays => Vec<(u64, Option<u64>)>,
    Events => RetainedEvents,
    EventStates => Vec<millrace_model::log::query::EventState>,
    Held => millrace_model::log::query::HeldPage,
    Exits => millrace_model::messaging::exit::ExitPage,
    Rewindable => millrace_model::log::outcome::Rewound,
    Handover => millrace_model::messaging::partition::Handover,
    LastUse => Timestamp,
    Leased => Vec<Receipt>,
    LeasesOf => Vec<Lease>,
    Made => DeliveryRecords,
    Moving => u64,
    Parked => Vec<ParkedEvent>,
    Peeked => Vec<PeekedEntry>,
    Redos => Vec<(SubscriptionId, RedoTask)>,
    Redrives => Vec<RedriveTask>,
    IdempotentResult => Option<Vec<Result<Accepted, Refusal>>>,
    State => Vec<state::Entry>,
    Timers => millrace_model::messaging::timer::TimerPage,
    Trail => Vec<ChainedRecord>,
    FreeCapacity => millrace_model::messaging::intake::FreeCapacity,
}

/// The cursor of a subscription, and the end of its topic.
#[derive(Debug)]
pub struct CursorStatus {
    /// The position and state size of the subscription.
    pub cursor: Cursor,
    /// The sequence of the last event of the topic.
    pub last: u64,
}

impl QueryResult for CursorStatus {
    fn of(answer: QueryResponse) -> Option<Self> {
        match answer {
            QueryResponse::Cursor(cursor, last) => Some(Self { cursor, last }),
            _ => None,
        }
    }
}

/// Refuses a change of the catalog that replicas could not read from the log. Takes the proposal by
/// value, because a borrow would keep a copy in the future of every caller, including long polls.
fn check_readable(proposal: Proposal) -> Result<Proposal, ServiceError> {
    if let Command::Catalog(command) = &proposal.command {
        command.check_readable().map_err(|error| {
            let detail = format!("the configuration cannot be stored: {error}");
            ServiceError::problem("", "invalid_value", detail)
        })?;
    }
    Ok(proposal)
}
