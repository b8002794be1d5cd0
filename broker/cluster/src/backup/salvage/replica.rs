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
        let purged = source.log.group(group).purged().map_or(0, |it| it.index);
        let open = |tables: &TableStore| {
            let replica = Self::of_tables(tables.group(group)?, &source.log)?;
            replica.machine.digest()?;
            if replica.machine.tables().applied() < purged {
                let reason = "they are damaged, and the log no longer has their entries";
                return Err(Fault::damage("read the tables", reason));
            }
            Ok(replica)
        };
        open(&source.tables).or_else(|fault| open(spare).map_err(|_| fault))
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
        let mut bad_entry = None;
        loop {
            let mut replica = Self {
                bad_entry,
                node: Some(source.identity.node),
                ..match &source.lenient {
                    Some(it) => Self::open_leniently(group, source, &it.spare)?,
                    None => Self::open(group, &source.log, &source.tables)?,
                }
            };
            bad_entry = replica.apply_log(source.lenient.is_some())?;
            if bad_entry.is_none() {
                replica.is_cut |= source
                    .lenient
                    .as_ref()
                    .is_some_and(|it| it.damage.may_lack_end);
                // Rows may refer to lost entries, whose indexes must not be reused for payloads.
                while replica.log.last().map_or(0, |it| it.index)
                    < replica.machine.tables().applied()
                {
                    replica.append(Vec::new())?;
                }
                return Ok(replica);
            }
        }
    }

    /// Deletes the messages whose events could not be read.
    pub(super) fn drop_lost(&mut self) -> Result<Vec<Discrepancy>, Fault> {
        let payloads = Payloads::new(self.log.clone(), self.machine.tables().handle());
        let is_lost = |it: PayloadRef| {
            payloads
                .read(&[it])
                .is_ok_and(|read| read[0] == lost_event(it.len))
        };
        let findings = self.machine.drop_lost(&is_lost)?;
        let index = self.machine.tables().applied();
        commit(self.machine.tables_mut(), index)?;
        Ok(findings)
    }

    /// Returns a bad entry that was not known yet. The replica must then be opened again.
    fn apply_log(&mut self, is_lenient: bool) -> Result<Option<BadEntry>, Fault> {
        let group = self.machine.tables().id();
        let applied = position::applied(self.machine.tables())?.map(|it| it.index);
        let log = self.log.clone();
        let first = applied.map_or(0, |it| it + 1);
        for index in first..log.last().map_or(0, |it| it.index + 1) {
            let Entry { log_id, payload } = match read_entry(&log, index) {
                Err(_) if is_lenient => {
                    self.is_cut = true;
                    break;
                }
                entry => entry?,
            };
            match payload {
                _ if self
                    .bad_entry
                    .as_ref()
                    .is_some_and(|it| it.index == log_id.index) =>
                {
                    break;
                }
                EntryPayload::Blank => {}
                EntryPayload::Membership(membership) => {
                    let stored = types::StoredMembership::new(Some(log_id), membership.clone());
                    self.machine
                        .tables_mut()
                        .set_system(position::MEMBERSHIP, codec::encode_membership(&stored));
                    self.membership = membership;
                }
                EntryPayload::Normal(Body(body)) => {
                    match bad_entry::apply(&mut self.machine, group, log_id.index, &body) {
                        Ok(Ok(_)) => {}
                        Ok(Err(fault)) => {
                            // With healthy tables, the entry itself is at fault.
                            self.machine.tables().health()?;
                            return Ok(Some(BadEntry {
                                group,
                                index: log_id.index,
                                message: fault.to_string(),
                            }));
                        }
                        Err(bad) => return Ok(Some(bad)),
                    }
                }
            }
            let tables = self.machine.tables_mut();
            tables.set_system(position::APPLIED, codec::encode_position(&log_id));
            commit(tables, log_id.index)?;
        }
        Ok(None)
    }

    /// Stores payloads in a log entry that is never applied.
    fn append(&self, payloads: Vec<Bytes>) -> Result<Vec<PayloadRef>, Fault> {
        let failed = |error: &dyn std::fmt::Display| Fault::new("write the working copy", error);
        let (term, index) = self.log.last().map_or((0, 0), |it| (it.term, it.index + 1));
        let body = Batch::encode(
            self.machine.at(),
            [&Proposal {
                command: Command::Tick,
                payloads,
            }],
        );
        let (batch, start) = Batch::decode(&body)?;
        let entry = Entry {
            log_id: types::position(term, index),
            payload: EntryPayload::Normal(Body(body)),
        };
        let (done, result) = mpsc::channel();
        self.log
            .append(
                vec![codec::to_record(entry)],
                Box::new(move |it| drop(done.send(it))),
            )
            .map_err(|it| failed(&it))?;
        loop {
            match result.recv_timeout(SPACE_WAIT) {
                Ok(written) => break written.map_err(|it| failed(&it))?,
                // The log would wait for space indefinitely.
                Err(_) if self.log.space().full => return Err(disk_full()),
                Err(mpsc::RecvTimeoutError::Timeout) => {}
                Err(error) => return Err(failed(&error)),
            }
        }
        Ok(batch.payloads(index, start).collect())
    }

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
pub(super) struct Replicas(pub(super) BTreeMap<GroupId, Replica>);

impl Replicas {
    pub(super) fn catalog(&self) -> Arc<Catalog> {
        self.0[&GroupId::CATALOG].machine.catalog()
    }

    pub(super) fn newest_time(&self) -> Timestamp {
        self.0
            .values()
            .map(|it| it.machine.at())
            .max()
            .unwrap_or_default()
    }

    fn get(&mut self, group: GroupId) -> &mut Replica {
        self.0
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
        let tables = replica.machine.tables_mut();
        commit(tables, replica.log.last().map_or(0, |it| it.index))
    }
}

fn read_entry(log: &GroupLog, index: u64) -> Result<Entry, Fault> {
    let failed = |error: &dyn std::fmt::Display| Fault::new("read the log", error);
    let record = log.read(index..=index, 0).map_err(|it| failed(&it))?.pop();
    let record = record.ok_or_else(|| failed(&format_args!("entry {index} is missing")))?;
    codec::to_entry(record).map_err(|it| failed(&it))
}

/// Fails on a full disk, where a broker would wait.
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
