//! Restores a backup as a new single-node cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use millrace_machine::Machine;
use millrace_model::admin::layout::NodeEntry;
use millrace_model::admin::recovery::Recovery;
use millrace_model::{Catalog, Fault, GroupId, Name, Timestamp};
use millrace_store::log::Log;
use millrace_store::snapshot::Incoming;
use millrace_store::tables::GroupTables;

use super::folder::{BackupError, Manifest, each_chunk, make_empty, verify};
use crate::group::check_whole;
use crate::membership::identity::{IdentityFile, RESTORE_MARKER};
use crate::options::ClusterOptions;
use crate::raft::types::{self, Incarnation, Member, Membership, StoredMembership};
use crate::{node, platform, raft::codec, raft::position};

/// The result of a restore.
#[derive(Debug)]
pub struct Restored {
    /// The backup's manifest.
    pub manifest: Manifest,
    /// The messages of each queue whose retention or expiry time has passed.
    pub expired_messages: BTreeMap<Name, u64>,
    /// The retained events of each topic that are older than its retention.
    pub expired_events: BTreeMap<Name, u64>,
    /// The cluster's restore and hold status.
    pub recovery: Recovery,
}

/// Creates a data directory from the backup in `folder`. The node is the only member of a new
/// cluster, unrelated to the nodes of the old one.
///
/// A marker file stays in the directory until the restore is complete. While it exists, no broker
/// starts there, and another restore replaces the contents.
///
/// # Errors
/// [`BackupError`]: the backup is damaged, the data directory is not empty, or I/O failed.
pub fn restore(folder: &Path, options: &ClusterOptions) -> Result<Restored, BackupError> {
    let manifest = verify(folder)?;
    let dir = &options.dir;
    let marker = dir.join(RESTORE_MARKER);

    if marker.exists() && !crate::is_in_use(dir) {
        clear(dir).map_err(BackupError::at(dir))?;
    }
    make_empty(dir)?;
    fs::write(&marker, "").map_err(BackupError::at(&marker))?;

    let restored = install(folder, manifest, options);
    let cleaned = match restored {
        Ok(_) => fs::remove_file(&marker).and_then(|()| fs::File::open(dir)?.sync_all()),
        Err(_) => clear(dir),
    };

    // An error of the restore itself matters more than one of the cleanup.
    let restored = restored?;
    cleaned.map_err(BackupError::at(dir))?;
    Ok(restored)
}

/// Removes what a restore writes, the marker last.
fn clear(dir: &Path) -> io::Result<()> {
    let written = [
        "identity",
        "identity.new",
        "log",
        "tables",
        "tables.reserve",
    ];
    for name in written.into_iter().chain([RESTORE_MARKER]) {
        match dir.join(name) {
            path if path.is_dir() => fs::remove_dir_all(path)?,
            path if path.exists() => fs::remove_file(path)?,
            _ => {}
        }
    }
    Ok(())
}

/// Writes the log, the tables and the identity of the new node into its empty directory.
fn install(
    folder: &Path,
    manifest: Manifest,
    options: &ClusterOptions,
) -> Result<Restored, BackupError> {
    let member = Member {
        address: options.peer_listen.to_string(),
        incarnation: Incarnation::new(),
    };
    let (log, tables) = node::open(options, false)?;
    let now = Timestamp(platform::time_of_day_ms());

    let mut catalog = Arc::<Catalog>::default();
    let mut had_others = false;
    let mut overdue_by_queue = BTreeMap::new();
    let mut expired_events = BTreeMap::new();
    for group in &manifest.groups {
        let mut tables = tables.group(GroupId(group.group))?;
        fill(folder, &mut tables)?;

        // Make the group that of a new cluster with a single node.
        let (_, members) = position::read(|name| tables.system(name))?;
        if group.group == 0 && members.membership().nodes().count() > 1 {
            had_others = true;
        }
        let entry = NodeEntry {
            incarnation: member.incarnation.to_string(),
            ..NodeEntry::default()
        };
        millrace_machine::restore_layout(&mut tables, options.node, entry)?;
        millrace_machine::mark_restored(&mut tables, manifest.began_at, now, had_others)?;
        found(&mut tables, options.node, &member)?;
        check_whole(&tables, &log)?;

        let machine = Machine::open(tables.id(), tables)?;
        if group.group == 0 {
            catalog = machine.catalog();
        }
        let group_now = machine.time_sync().to_group(now);
        // A moving queue has messages in two groups.
        for (id, count) in machine.overdue_messages(group_now)? {
            let most = overdue_by_queue.entry(id).or_insert(count);
            *most = count.max(*most);
        }
        expired_events.extend(old_events(&machine, &catalog, group_now)?);
    }

    let data_groups = manifest.groups.last().map_or(0, |group| group.group);
    let exists = |id: &u32| !catalog.layout.dissolved.contains(&GroupId(*id));
    let listed = manifest.groups.iter().map(|group| group.group);
    if !(0..=data_groups).filter(exists).eq(listed) {
        let reason = "its manifest does not list all groups";
        return Err(Fault::new("restore the backup", reason).into());
    }

    drop(tables);
    close(&log)?;
    IdentityFile::restored(
        &options.dir,
        options.node,
        member,
        catalog.version,
        data_groups,
    )?;

    let mut expired_messages = BTreeMap::new();
    for (id, count) in overdue_by_queue {
        if let Some(queue) = catalog.queue(id) {
            *expired_messages.entry(queue.name.clone()).or_default() += count;
        }
    }
    Ok(Restored {
        manifest,
        expired_messages,
        expired_events,
        recovery: catalog.recovery,
    })
}

/// The number of retained events in one group that are older than their topic's retention.
fn old_events(
    machine: &Machine<GroupTables>,
    catalog: &Catalog,
    now: Timestamp,
) -> Result<Vec<(Name, u64)>, Fault> {
    let topics_in_group: BTreeSet<_> = machine.topics().collect();
    let mut counts = Vec::new();
    for topic in catalog.topics.values().map(|route| &route.topic) {
        if let Some(ms) = topic.settings.config.retention().ms
            && topics_in_group.contains(&topic.id)
        {
            let count = machine.retained_before(topic.id, Timestamp(now.0.saturating_sub(ms)))?;
            if count > 0 {
                counts.push((topic.name.clone(), count));
            }
        }
    }
    Ok(counts)
}

/// Loads a group's snapshot from the backup into its tables.
fn fill(folder: &Path, tables: &mut GroupTables) -> Result<(), BackupError> {
    let mut incoming = Incoming::begin(&tables.handle())?;
    each_chunk(folder, tables.id().0, |chunk| incoming.push(chunk))?;
    tables.install(incoming.finish()?)?;
    Ok(())
}

/// Makes a node the only member of a group. Terms and votes are reset, but indexes continue, since
/// they identify stored events.
fn found(tables: &mut GroupTables, node: u64, member: &Member) -> Result<(), Fault> {
    let applied = tables.applied();
    let at = types::position(0, applied);
    let members = BTreeMap::from([(node, member.clone())]);
    let membership = Membership::new(vec![BTreeSet::from([node])], members);
    let membership = membership.map_err(|error| Fault::new("initialize a group", error))?;
    let membership = StoredMembership::new(Some(at), membership);

    tables.set_system(position::APPLIED, codec::encode_position(&at));
    tables.set_system(position::MEMBERSHIP, codec::encode_membership(&membership));
    crate::raft::term_starts::clear(tables)?;
    tables.commit(applied);
    tables.flush()
}

fn close(log: &Log) -> Result<(), Fault> {
    let closed = log.close();
    closed.map_err(|error| Fault::new("close the log", error))
}
