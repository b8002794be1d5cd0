//! The working copy of one group: replayed, reconciled and written to the backup.

use std::collections::BTreeMap;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use bytes::Bytes;
use millrace_machine::{Discrepancy, Machine, Survivors};
use millrace_model::{
    Batch, Catalog, Command, Fault, GroupId, PayloadRef, Proposal, Tables, Timestamp,
};
use millrace_store::log::{GroupLog, Log};
use millrace_store::snapshot::SnapshotSource;
use millrace_store::spill::Payloads;
use millrace_store::tables::{GroupTables, TableStore};
use openraft::EntryPayload;

use super::source::{Source, lost_event};
use crate::backup::folder::{BackupError, BackupWriter};
use crate::group::check_whole;
use crate::raft::bad_entry::{self, BadEntry};
use crate::raft::types::{self, Body, Entry, Membership};
use crate::{raft::codec, raft::position};

/// How long a write may wait while the disk is full.
const SPACE_WAIT: Duration = Duration::from_secs(10);

/// One group's state machine and log, opened on the copy of a data directory.
pub(super) struct Replica {
    pub(super) machine: Machine<GroupTables>,
    pub(super) membership: Membership,
    /// The node that it comes from; `None` for a lost group.
    pub(super) node: Option<u64>,
    pub(super) bad_entry: Option<BadEntry>,
    /// Whether damage may have destroyed the end of its log.
    pub(super) is_cut: bool,
    log: GroupLog,
}

impl Replica {
    fn open(group: GroupId, log: &Log, tables: &TableStore) -> Result<Self, Fault> {
        let tables = tables.group(group)?;
        check_whole(&tables, log)?;
        Self::of_tables(tables, log)
    }

    /// Opens a group in a damaged directory. Damaged tables are rebuilt from the log, unless it has
    /// been truncated.
    fn open_leniently(group: GroupId, source: &Source, spare: &TableStore) -> Result<Self, Fault> {
        let purged = source
            .log
            .group(group)
            .purged()
            .map_or(0, |entry| entry.index);
        let opened = Self::open_verified(group, &source.tables, &source.log, purged);

        // If the empty tables do not help either, the first fault describes the actual damage.
        opened.or_else(|fault| {
            Self::open_verified(group, spare, &source.log, purged).map_err(|_| fault)
        })
    }

    /// Opens a group, and checks that its rows can be read, and that its tables reach up to the
    /// last `purged` entry of the log.
    fn open_verified(
        group: GroupId,
        tables: &TableStore,
        log: &Log,
        purged: u64,
    ) -> Result<Self, Fault> {
        let replica = Self::of_tables(tables.group(group)?, log)?;
        replica.machine.digest()?;
        if replica.machine.tables().applied() < purged {
            let reason = "they are damaged, and the log no longer has their entries";
            return Err(Fault::damage("read the tables", reason));
        }
        Ok(replica)
    }

    fn of_tables(tables: GroupTables, log: &Log) -> Result<Self, Fault> {
        let group = tables.id();
        let (_, membership) = position::read(|name| tables.system(name))?;
        Ok(Self {
            machine: Machine::open(group, tables)?,
            membership: membership.membership().clone(),
            bad_entry: None,
            is_cut: false,
            node: None,
            log: log.group(group),
        })
    }

    /// A group without data, in a store that has never had it.
    pub(super) fn empty(group: GroupId, log: &Log, tables: &TableStore) -> Result<Self, Fault> {
        let replica = Self::open(group, log, tables)?;
        // A snapshot at index 0 would count as none.
        replica.append(Vec::new())?;
        replica.append(Vec::new())?;
        Ok(replica)
    }

    /// Applies the whole log, since the commit index that a node records lags behind the
    /// acknowledgements. Stops before an entry that cannot be applied.
    pub(super) fn replay(group: GroupId, source: &Source) -> Result<Self, Fault> {
        // A bad entry leaves the machine half changed. So the replica is opened again, and the next
        // attempt stops before that entry.
        let mut bad_entry = None;
        let mut replica = loop {
            let mut replica = match &source.lenient {
                Some(lenient) => Self::open_leniently(group, source, &lenient.spare)?,
                None => Self::open(group, &source.log, &source.tables)?,
            };
            replica.node = Some(source.identity.node);
            replica.bad_entry = bad_entry;

            bad_entry = replica.apply_log(source.lenient.is_some())?;
            if bad_entry.is_none() {
                break replica;
            }
        };

        if let Some(lenient) = &source.lenient
            && lenient.damage.may_lack_end
        {
            replica.is_cut = true;
        }

        // Rows may refer to lost entries, whose indexes must not be reused for payloads.
        while replica.last_index() < replica.machine.tables().applied() {
            replica.append(Vec::new())?;
        }
        Ok(replica)
    }

    /// The index of the last entry of the log; 0 if there is none.
    fn last_index(&self) -> u64 {
        self.log.last().map_or(0, |entry| entry.index)
    }

    /// Deletes the messages whose events could not be read.
    pub(super) fn drop_lost(&mut self) -> Result<Vec<Discrepancy>, Fault> {
        // A log that was opened leniently returns a placeholder for such an event.
        let payloads = Payloads::new(self.log.clone(), self.machine.tables().handle());
        let is_lost = |place: PayloadRef| {
            payloads
                .read(&[place])
                .is_ok_and(|events| events[0] == lost_event(place.len))
        };
        let findings = self.machine.drop_lost(&is_lost)?;

        let index = self.machine.tables().applied();
        commit(self.machine.tables_mut(), index)?;
        Ok(findings)
    }

    /// Applies the entries that the tables lack, and commits after each. Stops before the known bad
    /// entry, and with `is_lenient` before an unreadable one.
    ///
    /// Returns a bad entry that was not known yet. The replica must then be opened again.
    fn apply_log(&mut self, is_lenient: bool) -> Result<Option<BadEntry>, Fault> {
        let applied = position::applied(self.machine.tables())?;
        let first = applied.map_or(0, |position| position.index + 1);
        let end = self.log.last().map_or(0, |entry| entry.index + 1);
        let known_bad_index = self.bad_entry.as_ref().map(|entry| entry.index);

        for index in first..end {
            let Entry { log_id, payload } = match read_entry(&self.log, index) {
                Ok(entry) => entry,
                Err(_) if is_lenient => {
                    self.is_cut = true;
                    break;
                }
                Err(fault) => return Err(fault),
            };
            if known_bad_index == Some(log_id.index) {
                break;
            }

            match payload {
                EntryPayload::Blank => {}
                EntryPayload::Membership(membership) => {
                    let stored = types::StoredMembership::new(Some(log_id), membership.clone());
                    self.machine
                        .tables_mut()
                        .set_system(position::MEMBERSHIP, codec::encode_membership(&stored));
                    self.membership = membership;
                }
                EntryPayload::Normal(Body(body)) => {
                    if let Some(bad_entry) = self.apply_batch(log_id.index, &body)? {
                        return Ok(Some(bad_entry));
                    }
                }
            }

            let tables = self.machine.tables_mut();
            tables.set_system(position::APPLIED, codec::encode_position(&log_id));
            commit(tables, log_id.index)?;
        }
        Ok(None)
    }

    /// Applies the commands of entry `index`. Returns the entry as bad if that panics, or fails
    /// although the tables are healthy.
    fn apply_batch(&mut self, index: u64, body: &[u8]) -> Result<Option<BadEntry>, Fault> {
        let group = self.machine.tables().id();
        match bad_entry::apply(&mut self.machine, group, index, body) {
            Ok(Ok(_)) => Ok(None),
            Ok(Err(fault)) => {
                self.machine.tables().health()?;
                Ok(Some(BadEntry {
                    group,
                    index,
                    message: fault.to_string(),
                }))
            }
            Err(bad_entry) => Ok(Some(bad_entry)),
        }
    }

    /// Stores payloads in a log entry that is never applied, and returns their places.
    fn append(&self, payloads: Vec<Bytes>) -> Result<Vec<PayloadRef>, Fault> {
        let (term, index) = self
            .log
            .last()
            .map_or((0, 0), |last| (last.term, last.index + 1));
        let carrier = Proposal {
            command: Command::Tick,
            payloads,
        };
        let body = Batch::encode(self.machine.at(), [&carrier]);
        drop(carrier);

        // Decoding shows where in the entry the payloads are.
        let (batch, payloads_start) = Batch::decode(&body)?;
        self.write_entry(Entry {
            log_id: types::position(term, index),
            payload: EntryPayload::Normal(Body(body)),
        })?;
        Ok(batch.payloads(index, payloads_start).collect())
    }

    /// Appends an entry to the log, and waits until it is durable.
    fn write_entry(&self, entry: Entry) -> Result<(), Fault> {
        let failed = |error: &dyn std::fmt::Display| Fault::new("write the working copy", error);
        let (sender, receiver) = mpsc::channel();
        self.log
            .append(
                vec![codec::to_record(entry)],
                Box::new(move |written| drop(sender.send(written))),
            )
            .map_err(|error| failed(&error))?;

        loop {
            match receiver.recv_timeout(SPACE_WAIT) {
                Ok(written) => return written.map_err(|error| failed(&error)),
                // The log would wait for space indefinitely.
                Err(_) if self.log.space().full => return Err(disk_full()),
                Err(mpsc::RecvTimeoutError::Timeout) => {}
                Err(error) => return Err(failed(&error)),
            }
        }
    }

    /// Adds a snapshot of the group to the backup.
    pub(super) fn write(&self, writer: &mut BackupWriter) -> Result<(), BackupError> {
        let view = SnapshotSource::take(
            &self.machine.tables().handle(),
            self.log.clone(),
            millrace_machine::references as _,
            false,
        )?;
        Arc::new(view)
            .chunks()
            .try_for_each(|chunk| writer.push(&chunk?))
    }
}

/// One replica of each group.
pub(super) struct Replicas {
    pub(super) by_group: BTreeMap<GroupId, Replica>,
}

impl Replicas {
    pub(super) fn catalog(&self) -> Arc<Catalog> {
        self.by_group[&GroupId::CATALOG].machine.catalog()
    }

    /// The time of the last command that any group has applied.
    pub(super) fn newest_time(&self) -> Timestamp {
        self.by_group
            .values()
            .map(|replica| replica.machine.at())
            .max()
            .unwrap_or_default()
    }

    fn get(&mut self, group: GroupId) -> &mut Replica {
        self.by_group
            .get_mut(&group)
            .expect("lost groups have empty replicas")
    }
}

impl Survivors for Replicas {
    fn machine(&mut self, group: GroupId) -> &mut Machine<dyn Tables> {
        &mut self.get(group).machine
    }

    fn copy(
        &mut self,
        from: GroupId,
        to: GroupId,
        places: &[PayloadRef],
    ) -> Result<Vec<PayloadRef>, Fault> {
        if places.is_empty() {
            return Ok(Vec::new());
        }

        let source = self.get(from);
        let payloads =
            Payloads::new(source.log.clone(), source.machine.tables().handle()).read(places)?;
        self.get(to).append(payloads)
    }

    fn commit(&mut self, group: GroupId) -> Result<(), Fault> {
        let replica = self.get(group);
        let index = replica.last_index();
        commit(replica.machine.tables_mut(), index)
    }
}

fn read_entry(log: &GroupLog, index: u64) -> Result<Entry, Fault> {
    let failed = |error: &dyn std::fmt::Display| Fault::new("read the log", error);
    let record = log
        .read(index..=index, 0)
        .map_err(|error| failed(&error))?
        .pop();
    let record = record.ok_or_else(|| failed(&format_args!("entry {index} is missing")))?;
    codec::to_entry(record).map_err(|error| failed(&error))
}

/// Commits the changed rows at entry `index`. Fails on a full disk, where a broker would wait.
fn commit(tables: &mut GroupTables, index: u64) -> Result<(), Fault> {
    if tables.handle().is_low_on_space() {
        return Err(disk_full());
    }
    tables.commit(index);
    tables.health()
}

pub(super) fn disk_full() -> Fault {
    Fault::new("write the working copy", "the disk of --to is full")
}
