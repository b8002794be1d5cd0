//! [`Machine`], which owns the state of all other folders, and the work that spans them: batches,
//! catalog updates, ticks, sweeps and queries. May use every folder.

mod adopt;
mod dispatch;
mod query;
mod sweep;
mod tick;
mod time;

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use millrace_model::admin::recovery::Recovery;
use millrace_model::log::command::{Command, TopicStage};
use millrace_model::messaging::intake::FreeCapacity;
use millrace_model::observe::metric::{QueueStats, TopicStats};
use millrace_model::{
    Batch, Catalog, Fault, FormatVersion, GroupId, Outcome, QueueId, Revision, SubscriptionId,
    Tables, Timestamp, TopicId, limit,
};

use crate::catalog::{CatalogState, format};
use crate::deduplication::Deduplications;
use crate::group::GroupState;
use crate::history::Histories;
use crate::jobs::cursor::Cursors;
use crate::jobs::redrive_task::Redrives;
use crate::messaging::inbox::Inboxes;
use crate::messaging::outbox::Outboxes;
use crate::messaging::parked::ParkedLists;
use crate::moves::queue::Moves;
use crate::moves::topic::TopicMoves;
use crate::plugin_state::import::StateImports;
use crate::plugin_state::timers::Timers;
use crate::plugin_state::values::StateGaps;
use crate::queue::collection::{ChangedQueue, Queues};
use crate::queue::{Conditions, Receivable};
use crate::rollout::redo::record::Redos;
use crate::topic::Topics;
use sweep::Sweeps;

/// The state machine of one group.
///
/// Invariants:
/// - The group's time never goes back. A batch with an earlier time is applied at the last time.
/// - Between batches, the rows hold the whole state. A machine opened from them behaves the same.
/// - A refused command or event changes no row, except cursors that only save work.
/// - Each entry, parked event, outbox row and retained event holds exactly one reference to its
///   payload. So does each dead row, until it is swept.
#[derive(Debug)]
pub struct Machine<T: Tables + ?Sized> {
    pub(crate) group: GroupId,
    /// The format whose rules apply: the cluster's in group 0, the adopted one in a data group.
    pub(crate) format: FormatVersion,
    /// The restore and hold state that this data group has adopted.
    pub(crate) recovery: Recovery,
    /// The name and the free capacity of queues in other groups, as the running command gave them.
    pub(crate) vacancies: BTreeMap<QueueId, (String, FreeCapacity)>,
    pub(crate) state: GroupState,
    pub(crate) catalog: CatalogState,
    pub(crate) queues: Queues,
    pub(crate) histories: Histories,
    pub(crate) topics: Topics,
    pub(crate) parked: ParkedLists,
    pub(crate) deduplications: Deduplications,
    pub(crate) sweeps: Sweeps,
    pub(crate) outboxes: Outboxes,
    pub(crate) inboxes: Inboxes,
    pub(crate) moves: Moves,
    pub(crate) topic_moves: TopicMoves,
    pub(crate) redrives: Redrives,
    pub(crate) redos: Redos,
    pub(crate) cursors: Cursors,
    pub(crate) timers: Timers,
    pub(crate) state_imports: StateImports,
    pub(crate) state_gaps: StateGaps,
    /// Must be the last field, so that a `Machine<T>` can coerce to a `Machine<dyn Tables>`.
    pub(crate) tables: T,
}

/// The result of a batch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Applied {
    /// One outcome per command, in order.
    pub outcomes: Vec<Outcome>,
    /// The queues that the batch may have changed, each with its receivable count, or `None` if it
    /// was removed.
    pub receivable: Vec<(QueueId, Option<Receivable>)>,
    /// Topics that the batch may have changed or removed.
    pub topics: Vec<TopicId>,
    /// Whether the catalog, its layout or its alarm state changed. Only set in group 0.
    pub catalog_changed: bool,
    /// For each part of a move in the batch: the revision that identifies the move, and the part's
    /// bytes in the log. `u64::MAX` instead of the bytes means that the move's copy is complete.
    pub copied: Vec<(Revision, u64)>,
}

impl<T: Tables + 'static> Machine<T> {
    /// Opens a machine on its rows. Empty tables make a new group. Reads cursors, configuration,
    /// and received or delayed entries, but never a backlog.
    ///
    /// # Errors
    /// A [`Fault`] when a row cannot be read or is damaged.
    pub fn open(group: GroupId, tables: T) -> Result<Self, Fault> {
        let state = GroupState::open(&tables)?;
        let format = format::open(&tables)?;
        let conditions = Conditions::open(&tables, format)?;
        let moves = Moves::open(&tables)?;
        let cursors = Cursors::open(&tables)?;

        Ok(Self {
            group,
            format,
            recovery: crate::group::recovery::open(&tables)?,
            vacancies: BTreeMap::new(),
            catalog: CatalogState::open(&tables, state.revision)?,
            queues: Queues::open(&tables, conditions, |id| moves.is_elsewhere(id))?,
            histories: Histories::open(&tables)?,
            topics: Topics::open(&tables, &cursors)?,
            parked: ParkedLists::open(&tables)?,
            deduplications: Deduplications::open(&tables, &state)?,
            sweeps: Sweeps::open(&tables)?,
            outboxes: Outboxes::open(&tables)?,
            inboxes: Inboxes::open(&tables)?,
            redrives: Redrives::open(&tables)?,
            redos: Redos::open(&tables)?,
            topic_moves: TopicMoves::open(&tables)?,
            timers: Timers::open(&tables)?,
            state_imports: StateImports::open(&tables)?,
            state_gaps: StateGaps::default(),
            moves,
            cursors,
            state,
            tables,
        })
    }

    /// Returns the tables.
    #[must_use]
    pub fn tables(&self) -> &T {
        &self.tables
    }

    /// Returns the tables, so that their owner can commit a batch or close them.
    pub fn tables_mut(&mut self) -> &mut T {
        &mut self.tables
    }
}

/// The rules are implemented for `Machine<dyn Tables>`, so they are compiled once, here, and not in
/// each crate that has tables. A `Machine<T>` coerces to that type as an array does to a slice.
impl<T: Tables + 'static> Deref for Machine<T> {
    type Target = Machine<dyn Tables>;

    fn deref(&self) -> &Self::Target {
        self
    }
}

impl<T: Tables + 'static> DerefMut for Machine<T> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        self
    }
}

impl Machine<dyn Tables> {
    /// Applies the encoded [`Batch`] of the log entry `index`. The caller must commit the writes
    /// atomically with the log position.
    ///
    /// # Errors
    /// A [`Fault`] when the body or a row is damaged. The tables must not be kept then.
    pub fn apply(&mut self, index: u64, body: &[u8]) -> Result<Applied, Fault> {
        let (batch, payloads_start) = Batch::decode(body)?;
        let before = self.state.clone();
        let old_format = self.format;
        let old_layout = self.catalog.layout_version();
        self.state.time = self.state.time.max(batch.at);

        let batch_payloads: Vec<_> = batch.payloads(index, payloads_start).collect();
        let mut remaining_payloads = &batch_payloads[..];
        let mut outcomes = Vec::with_capacity(batch.items.len());
        let mut copied = Vec::new();
        let mean_command_bytes = (payloads_start as usize / batch.items.len().max(1)) as u64;

        for item in batch.items {
            let (payloads, later_payloads) = remaining_payloads.split_at(item.payload_lens.len());

            // Note how many bytes each part of a move has taken in the log.
            let payload_bytes = payloads.iter().map(|payload| u64::from(payload.len));
            let log_bytes = || mean_command_bytes + payload_bytes.sum::<u64>();
            match &item.command {
                Command::TopicMovePart(part) if part.next == TopicStage::Finish => {
                    copied.push((part.revision, u64::MAX));
                }
                Command::TopicMovePart(part) => copied.push((part.revision, log_bytes())),
                Command::TakeOver(part) => copied.push((part.revision, log_bytes())),
                _ => {}
            }

            outcomes.push(self.run(item.command, payloads, body)?);
            remaining_payloads = later_payloads;
        }

        let (receivable, topics) = self.finish(&before)?;
        let catalog_changed = self.group == GroupId::CATALOG
            && (self.catalog.layout_version() != old_layout
                || self.state.revision != before.revision
                || self.state.unrevised_changes != before.unrevised_changes
                || self.format != old_format);
        Ok(Applied {
            outcomes,
            receivable,
            topics,
            catalog_changed,
            copied,
        })
    }

    pub(crate) fn conditions(&self) -> Conditions {
        Conditions {
            format: self.format,
            recovery: self.recovery.at(self.format),
            sync: self.state.sync,
        }
    }

    /// Returns whether the cluster is on hold, a recovery mode in which nothing expires.
    pub(crate) fn is_held(&self) -> bool {
        self.conditions().recovery.is_held()
    }

    /// Ends a batch: writes the state that has changed in memory to the rows. Returns the queues
    /// and topics that may have changed.
    pub(crate) fn finish(
        &mut self,
        before: &GroupState,
    ) -> Result<(Vec<ChangedQueue>, Vec<TopicId>), Fault> {
        assert!(
            self.state.time >= before.time && self.state.revision >= before.revision,
            "time and revision of group {} do not go back",
            self.group
        );

        // On hold, topics drop events only to keep their size limit. No event is too old at time 0.
        let expiry_at = if self.is_held() {
            Timestamp(0)
        } else {
            self.state.time
        };
        let topics = self.topics.finish(&mut self.tables, expiry_at)?;
        self.skip_dropped_events(&topics)?;

        self.cursors.finish(&mut self.tables);
        self.timers.finish(&mut self.tables);
        self.state_imports.finish(&mut self.tables);
        self.parked.finish(&mut self.tables);
        self.outboxes.finish(&mut self.tables);
        self.inboxes.finish(&mut self.tables);
        self.redrives.finish(&mut self.tables);
        self.redos.finish(&mut self.tables);

        for (queue, exits) in self.queues.take_exits() {
            self.histories
                .record(&mut self.tables, self.state.time, queue, exits)?;
        }
        self.histories
            .trim(&mut self.tables, limit::HISTORY_BYTES_MAX)?;

        if self.state != *before {
            self.state.write(&mut self.tables);
        }
        Ok((self.queues.finish(&mut self.tables)?, topics))
    }

    /// Reloads all state, after the caller has replaced the rows with a snapshot.
    ///
    /// # Errors
    /// As [`Machine::open`]; the machine must not be used then.
    pub fn reload(&mut self) -> Result<(), Fault> {
        self.state = GroupState::open(&self.tables)?;
        self.format = format::open(&self.tables)?;
        self.recovery = crate::group::recovery::open(&self.tables)?;
        self.catalog = CatalogState::open(&self.tables, self.state.revision)?;
        self.moves = Moves::open(&self.tables)?;
        self.queues = Queues::open(&self.tables, self.conditions(), |id| {
            self.moves.is_elsewhere(id)
        })?;
        self.histories = Histories::open(&self.tables)?;
        self.cursors = Cursors::open(&self.tables)?;
        self.topics = Topics::open(&self.tables, &self.cursors)?;
        self.parked = ParkedLists::open(&self.tables)?;
        self.deduplications = Deduplications::open(&self.tables, &self.state)?;
        self.sweeps = Sweeps::open(&self.tables)?;
        self.outboxes = Outboxes::open(&self.tables)?;
        self.inboxes = Inboxes::open(&self.tables)?;
        self.redrives = Redrives::open(&self.tables)?;
        self.redos = Redos::open(&self.tables)?;
        self.topic_moves = TopicMoves::open(&self.tables)?;
        self.timers = Timers::open(&self.tables)?;
        self.state_imports = StateImports::open(&self.tables)?;
        self.state_gaps = StateGaps::default();
        Ok(())
    }

    /// Returns how much can be received from a queue, or `None` if it is not here.
    pub fn receivable(&self, queue: QueueId) -> Option<Receivable> {
        self.queues.get(queue).map(|queue| queue.receivable())
    }

    /// Returns each queue's receivable count, in unspecified order.
    pub fn queues_receivable(&self) -> Vec<(QueueId, Receivable)> {
        let queues = self.queues.iter();
        let receivable = queues.map(|(id, queue)| (id, queue.receivable()));
        receivable.collect()
    }

    /// Returns each queue's receivable count and statistics, in unspecified order.
    pub fn queue_states(&self) -> impl Iterator<Item = (QueueId, Receivable, QueueStats)> {
        let queues = self.queues.iter();
        queues.map(|(id, queue)| (id, queue.receivable(), queue.stats()))
    }

    /// Returns a queue's statistics, or `None` if it is not here.
    pub fn queue_stats(&self, queue: QueueId) -> Option<QueueStats> {
        self.queues.get(queue).map(|queue| queue.stats())
    }

    /// Returns a topic's statistics, or `None` if the group has no row for it.
    #[must_use]
    pub fn topic_stats(&self, topic: TopicId) -> Option<TopicStats> {
        self.topics.stats(topic)
    }

    /// Returns the subscriptions that have parked events, with their counts.
    pub fn parked_events(&self) -> impl Iterator<Item = (SubscriptionId, u64)> {
        let lists = self.parked.iter();
        let counts = lists.map(|(id, _)| (id, self.parked.count(id)));
        counts.filter(|(id, count)| *count > 0 && !self.topic_moves.is_arriving(*id))
    }

    /// Returns the topics that have statistics.
    pub fn topics(&self) -> impl Iterator<Item = TopicId> {
        self.topics.ids()
    }

    /// Returns the total size of all retained events.
    #[must_use]
    pub fn retained_bytes(&self) -> u64 {
        self.topics.bytes()
    }

    /// Returns the size of the histories of all queues.
    #[must_use]
    pub fn history_bytes(&self) -> u64 {
        self.histories.bytes()
    }

    /// Returns the catalog, which is empty in a data group.
    #[must_use]
    pub fn catalog(&self) -> Arc<Catalog> {
        self.catalog.current()
    }

    /// Returns the catalog's revision in group 0, and the adopted revision in a data group.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.state.revision
    }

    /// Returns the group's time: the latest time of any applied batch.
    #[must_use]
    pub fn at(&self) -> Timestamp {
        self.state.time
    }
}
