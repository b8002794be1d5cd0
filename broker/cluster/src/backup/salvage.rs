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
use source::Source;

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
    let mut sources = Vec::new();
    for (number, original) in originals.into_iter().enumerate() {
        let name = original.dir.display().to_string();
        progress(&format!("reading {name}"));
        match original.open_copy(&scratch.0.join(number.to_string()), is_lenient)? {
            Ok(source) => {
                report
                    .damage
                    .extend(source.damage().iter().map(|it| format!("{name}: {it}")));
                sources.push(source);
            }
            Err(fault) => report.skipped.push(format!("{name}: {fault}")),
        }
    }
    let mut replicas = newest_replicas(&sources, &mut report)?;
    let (at, wanted) = (
        replicas.newest_time(),
        open_groups(&sources, &replicas.catalog()),
    );
    let (log, tables) = node::open(&ClusterOptions::new(scratch.0.join("lost"), 1), false)?;
    for group in &wanted - &replicas.0.keys().copied().collect() {
        replicas
            .0
            .insert(group, Replica::empty(group, &log, &tables)?);
        report.groups.push(SalvagedGroup {
            group,
            ..SalvagedGroup::default()
        });
    }
    progress("reconciling the groups");
    let data_groups = replicas.0.keys().skip(1).copied().collect();
    report.findings = millrace_machine::reconcile(&mut replicas, &data_groups)?;
    for replica in replicas.0.values_mut().filter(|_| is_lenient) {
        report.findings.extend(replica.drop_lost()?);
    }
    report.list_resources(&replicas.catalog());
    for group in wanted.iter().rev() {
        let origin = replicas.0[group].node.map(|it| format!(" from node {it}"));
        progress(&format!(
            "writing group {group}{}",
            origin.unwrap_or_default()
        ));
        replicas.0[group].write(&mut writer)?;
    }
    let path = to.join("report.json");
    let json = serde_json::to_vec_pretty(&report).map_err(std::io::Error::other);
    json.and_then(|it| fs::write(&path, it))
        .map_err(BackupError::at(&path))?;
    writer.finish(at.to_string())?;
    Ok(report)
}

fn newest_replicas(
    sources: &[Source],
    report: &mut SalvageReport,
) -> Result<Replicas, BackupError> {
    let mut replicas = BTreeMap::new();
    for group in BTreeSet::from_iter(sources.iter().flat_map(|it| it.log.groups())) {
        let mut holders: Vec<_> = sources
            .iter()
            .filter(|it| it.last(group).is_some())
            .collect();
        // As in an election: the most recent log has all committed entries that any of them has.
        holders.sort_by_key(|it| (Reverse(it.last(group)), it.damage().len()));
        let mut usable = Vec::<Replica>::new();
        holders.retain(|source| {
            // Another replica may be past a bad entry, if it ran another release.
            if usable
                .last()
                .is_some_and(|it| it.bad_entry.is_none() && !it.is_cut)
            {
                return true;
            }
            let replayed = Replica::replay(group, source).map(|it| usable.push(it));
            replayed
                .map_err(|fault| {
                    report.skipped.push(format!(
                        "group {group} of node {}: {fault}",
                        source.identity.node
                    ));
                })
                .is_ok()
        });
        if sources.iter().any(|it| it.tables.is_low_on_space()) {
            return Err(replica::disk_full().into());
        }
        if let Some(best) = usable
            .into_iter()
            .min_by_key(|it| (Reverse(it.machine.tables().applied()), it.is_cut))
        {
            report.groups.push(describe(group, &best, &holders));
            replicas.insert(group, best);
        }
    }
    if !replicas.contains_key(&GroupId::CATALOG) {
        let mut reasons = vec!["no directory has a usable catalog (group 0)".to_owned()];
        reasons.extend(
            [&report.skipped, &report.damage]
                .into_iter()
                .flatten()
                .cloned(),
        );
        if sources.iter().all(|it| it.lenient.is_none()) {
            reasons.push("add --salvage to save what a damaged directory still has".to_owned());
        }
        return Err(BackupError::Source(reasons.join("; ")));
    }
    Ok(Replicas(replicas))
}

/// `holders` are the sources with a replica of the group.
fn describe(group: GroupId, replica: &Replica, holders: &[&Source]) -> SalvagedGroup {
    let members = &replica.membership;
    let is_present = |node: &u64| {
        let incarnation = members.get_node(node).map(|it| it.incarnation);
        holders
            .iter()
            .any(|it| Some(it.identity.incarnation) == incarnation)
    };
    let absent_nodes: BTreeSet<_> = members.voter_ids().filter(|it| !is_present(it)).collect();
    let is_covered =
        |voters: &BTreeSet<u64>| 2 * voters.intersection(&absent_nodes).count() <= voters.len();
    SalvagedGroup {
        group,
        node: replica.node,
        index: replica.machine.tables().applied(),
        until: Some(replica.machine.at()).filter(|it| it.0 > 0),
        complete: !replica.is_cut && members.get_joint_config().iter().all(is_covered),
        absent_nodes,
        bad_entry: replica.bad_entry.clone(),
        ..SalvagedGroup::default()
    }
}

/// Group 0, and the data groups in which the catalog can place resources.
fn open_groups(sources: &[Source], catalog: &Catalog) -> BTreeSet<GroupId> {
    let last = sources
        .iter()
        .map(|it| it.identity.data_groups)
        .fold(catalog.layout.last_group(), u32::max);
    &BTreeSet::from_iter((0..=last).map(GroupId)) - &catalog.layout.dissolved
}

impl SalvageReport {
    fn list_resources(&mut self, catalog: &Catalog) {
        self.groups.sort_by_key(|it| it.group);
        for entry in &mut self.groups {
            let queues = catalog.queues.values().flat_map(|it| it.partitions());
            entry.queues = queues
                .filter(|it| it.group == entry.group)
                .map(|it| it.name.clone())
                .collect();
            let topics = catalog.topics.values().map(|it| &it.topic);
            entry.topics = topics
                .filter(|it| it.group == entry.group)
                .map(|it| it.name.clone())
                .collect();
        }
    }
}
