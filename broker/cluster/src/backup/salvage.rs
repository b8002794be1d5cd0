//! A backup from the data directories of stopped nodes, without a quorum.
//!
//! Opening a log or tables repairs and compacts them, so all work is done on copies.

mod replica;
mod source;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use millrace_machine::Discrepancy;
use millrace_model::{Catalog, GroupId, Name, Timestamp};
use serde::Serialize;

use super::folder::{BackupError, BackupWriter};
use crate::node;
use crate::options::ClusterOptions;
use crate::raft::bad_entry::BadEntry;
use replica::{Replica, Replicas};
use source::{Original, Source};

/// The contents and possible gaps of an offline backup.
#[derive(Debug, Default, Serialize)]
pub struct SalvageReport {
    /// The groups, group 0 first.
    pub groups: Vec<SalvagedGroup>,
    /// The discrepancies found between the groups.
    pub findings: Vec<Discrepancy>,
    /// The directories and replicas that could not be used, with the reasons.
    pub skipped: Vec<String>,
    /// The damage in directories that were used anyway.
    pub damage: Vec<String>,
}

/// The origin of one group in an offline backup.
#[derive(Debug, Default, Serialize)]
pub struct SalvagedGroup {
    /// Its number.
    pub group: GroupId,
    /// The node whose replica was used; `None` if no replica has survived.
    pub node: Option<u64>,
    /// The index of the last applied entry.
    pub index: u64,
    /// The time of the last applied command. Everything acknowledged before it is included.
    #[serde(with = "millrace_model::time::text::optional")]
    pub until: Option<Timestamp>,
    /// The voters without a usable replica among the directories.
    pub absent_nodes: BTreeSet<u64>,
    /// Whether the absent voters are less than a majority, so no acknowledged entry is missing.
    pub complete: bool,
    /// The entry that could not be applied; the replica ends before it.
    pub bad_entry: Option<BadEntry>,
    /// The queues that have a partition in the group.
    pub queues: BTreeSet<Name>,
    /// The topics in the group.
    pub topics: BTreeSet<Name>,
}

/// Deletes the working copies when it is dropped.
struct Scratch(PathBuf);

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Writes a backup of the newest replica of each group in `dirs` to `to`, with `report.json`.
/// With `is_lenient`, damaged directories contribute what can still be read.
/// `progress` gets a line for each stage. `to` temporarily holds a copy of each directory.
///
/// # Errors
/// [`BackupError`]: a directory is in use or of another cluster, no catalog has survived, or `to`
/// cannot be written.
pub fn salvage(
    dirs: &[PathBuf],
    to: &Path,
    is_lenient: bool,
    progress: &dyn Fn(&str),
) -> Result<SalvageReport, BackupError> {
    let mut report = SalvageReport::default();
    let originals = source::lock_all(dirs, to)?;
    let mut writer = BackupWriter::create(to)?;
    let scratch = Scratch(to.join("work"));
    let sources = open_copies(originals, &scratch.0, is_lenient, progress, &mut report)?;

    let mut replicas = newest_replicas(&sources, &mut report)?;
    let backup_time = replicas.newest_time();
    let required_groups = open_groups(&sources, &replicas.catalog());

    // A backup must have every group, so an empty replica stands in for each lost one.
    let (log, tables) = node::open(&ClusterOptions::new(scratch.0.join("lost"), 1), false)?;
    let surviving_groups = replicas.by_group.keys().copied().collect();
    for group in &required_groups - &surviving_groups {
        let empty = Replica::empty(group, &log, &tables)?;
        replicas.by_group.insert(group, empty);
        report.groups.push(SalvagedGroup {
            group,
            ..SalvagedGroup::default()
        });
    }

    // The replicas end at different times, so they may disagree on what passed between them.
    progress("reconciling the groups");
    let data_groups = replicas.by_group.keys().skip(1).copied().collect();
    report.findings = millrace_machine::reconcile(&mut replicas, &data_groups)?;
    if is_lenient {
        for replica in replicas.by_group.values_mut() {
            report.findings.extend(replica.drop_lost()?);
        }
    }
    report.list_resources(&replicas.catalog());

    // As in every backup, group 0 comes last.
    for group in required_groups.iter().rev() {
        let replica = &replicas.by_group[group];
        match replica.node {
            Some(node) => progress(&format!("writing group {group} from node {node}")),
            None => progress(&format!("writing group {group}")),
        }
        replica.write(&mut writer)?;
    }

    let report_path = to.join("report.json");
    report
        .write_json(&report_path)
        .map_err(BackupError::at(&report_path))?;
    writer.finish(backup_time.to_string())?;
    Ok(report)
}

/// Copies each directory into a folder of `work_dir`, and opens the copy. Damage is added to
/// `report`, and a directory that is too damaged to be opened is left out.
fn open_copies(
    originals: Vec<Original>,
    work_dir: &Path,
    is_lenient: bool,
    progress: &dyn Fn(&str),
    report: &mut SalvageReport,
) -> Result<Vec<Source>, BackupError> {
    let mut sources = Vec::new();
    for (number, original) in originals.into_iter().enumerate() {
        let name = original.dir.display().to_string();
        progress(&format!("reading {name}"));

        match original.open_copy(&work_dir.join(number.to_string()), is_lenient)? {
            Ok(source) => {
                for damage in source.damage() {
                    report.damage.push(format!("{name}: {damage}"));
                }
                sources.push(source);
            }
            Err(fault) => report.skipped.push(format!("{name}: {fault}")),
        }
    }
    Ok(sources)
}

/// For each group, the replica that gets furthest when its log is replayed. A group without a
/// usable replica is left out, which is an error only for group 0.
fn newest_replicas(
    sources: &[Source],
    report: &mut SalvageReport,
) -> Result<Replicas, BackupError> {
    let mut by_group = BTreeMap::new();
    let groups = BTreeSet::from_iter(sources.iter().flat_map(|source| source.log.groups()));
    for group in groups {
        let (candidates, holders) = replay_candidates(group, sources, report);

        // A replay that failed on a full disk says nothing about its replica, so do not skip it.
        if sources.iter().any(|source| source.tables.is_low_on_space()) {
            return Err(replica::disk_full().into());
        }

        // Among replicas that got equally far, prefer one whose log is known to be complete.
        let best = candidates
            .into_iter()
            .min_by_key(|replica| (Reverse(replica.machine.tables().applied()), replica.is_cut));
        if let Some(best) = best {
            report.groups.push(describe(group, &best, &holders));
            by_group.insert(group, best);
        }
    }

    if !by_group.contains_key(&GroupId::CATALOG) {
        return Err(no_catalog(sources, report));
    }
    Ok(Replicas { by_group })
}

/// Replays the replicas of `group`, newest first, until one reaches the end of an undamaged log.
///
/// Returns the replayed replicas, and the sources that hold the group, whether replayed or not. A
/// source whose replay fails is in neither list: it is added to `report` as skipped.
fn replay_candidates<'a>(
    group: GroupId,
    sources: &'a [Source],
    report: &mut SalvageReport,
) -> (Vec<Replica>, Vec<&'a Source>) {
    // As in an election: the most recent log has all committed entries that any of them has.
    let mut newest_first: Vec<_> = sources
        .iter()
        .filter(|source| source.last(group).is_some())
        .collect();
    newest_first.sort_by_key(|source| (Reverse(source.last(group)), source.damage().len()));

    let mut candidates = Vec::new();
    let mut holders = Vec::new();
    let mut has_complete_replay = false;
    for source in newest_first {
        if !has_complete_replay {
            match Replica::replay(group, source) {
                Ok(replica) => {
                    // Another replica may be past a bad entry, if it ran another release.
                    has_complete_replay = replica.bad_entry.is_none() && !replica.is_cut;
                    candidates.push(replica);
                }
                Err(fault) => {
                    let node = source.identity.node;
                    report
                        .skipped
                        .push(format!("group {group} of node {node}: {fault}"));
                    continue;
                }
            }
        }
        holders.push(source);
    }
    (candidates, holders)
}

/// The error for directories without a usable replica of group 0, with all known causes.
fn no_catalog(sources: &[Source], report: &SalvageReport) -> BackupError {
    let mut reasons = vec!["no directory has a usable catalog (group 0)".to_owned()];
    reasons.extend_from_slice(&report.skipped);
    reasons.extend_from_slice(&report.damage);
    if sources.iter().all(|source| source.lenient.is_none()) {
        reasons.push("add --salvage to save what a damaged directory still has".to_owned());
    }
    BackupError::Source(reasons.join("; "))
}

/// The report's entry for the chosen `replica` of a group, so far without its queues and topics.
/// `holders` are the sources with a replica of the group.
fn describe(group: GroupId, replica: &Replica, holders: &[&Source]) -> SalvagedGroup {
    // Compare incarnations, since a node's number may have been reused with other data.
    let membership = &replica.membership;
    let is_present = |node: &u64| {
        let incarnation = membership.get_node(node).map(|member| member.incarnation);
        holders
            .iter()
            .any(|source| Some(source.identity.incarnation) == incarnation)
    };
    let absent_nodes: BTreeSet<_> = membership
        .voter_ids()
        .filter(|voter| !is_present(voter))
        .collect();

    // Absent voters that are no majority cannot have committed an entry by themselves. During a
    // change of membership there are two sets of voters.
    let is_covered =
        |voters: &BTreeSet<u64>| 2 * voters.intersection(&absent_nodes).count() <= voters.len();
    let complete = !replica.is_cut && membership.get_joint_config().iter().all(is_covered);

    let last_command_at = replica.machine.at();
    SalvagedGroup {
        group,
        node: replica.node,
        index: replica.machine.tables().applied(),
        until: (last_command_at.0 > 0).then_some(last_command_at),
        complete,
        absent_nodes,
        bad_entry: replica.bad_entry.clone(),
        ..SalvagedGroup::default()
    }
}

/// Group 0, and the data groups in which the catalog can place resources.
fn open_groups(sources: &[Source], catalog: &Catalog) -> BTreeSet<GroupId> {
    let last_group = sources
        .iter()
        .map(|source| source.identity.data_groups)
        .fold(catalog.layout.last_group(), u32::max);
    (0..=last_group)
        .map(GroupId)
        .filter(|group| !catalog.layout.dissolved.contains(group))
        .collect()
}

impl SalvageReport {
    /// Sorts the groups, and fills in the queues and topics of each.
    fn list_resources(&mut self, catalog: &Catalog) {
        self.groups.sort_by_key(|entry| entry.group);
        for entry in &mut self.groups {
            let partitions = catalog.queues.values().flat_map(|queue| queue.partitions());
            entry.queues = partitions
                .filter(|partition| partition.group == entry.group)
                .map(|partition| partition.name.clone())
                .collect();

            let topics = catalog.topics.values().map(|route| &route.topic);
            entry.topics = topics
                .filter(|topic| topic.group == entry.group)
                .map(|topic| topic.name.clone())
                .collect();
        }
    }

    fn write_json(&self, path: &Path) -> std::io::Result<()> {
        let json = serde_json::to_vec_pretty(self).map_err(std::io::Error::other)?;
        fs::write(path, json)
    }
}
