//! A new cluster of one node from a backup.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use millrace_machine::Machine;
use millrace_model::{Fault, FormatVersion, GroupId};
use millrace_store::log::Log;
use millrace_store::snapshot::Incoming;
use millrace_store::tables::GroupTables;

use super::folder::{BackupError, Manifest, each_chunk, make_empty, verify};
use crate::group::check_whole;
use crate::identity::IdentityFile;
use crate::options::ClusterOptions;
use crate::types::{self, Incarnation, Member, Membership, StoredMembership};
use crate::{codec, node, position};

/// Makes the data of a node from the backup in `folder`. The node is the only member of a new
/// cluster, so nodes of the old one have nothing to do with it.
///
/// The identity of the node is written last, so no broker starts on an interrupted restore.
///
/// # Errors
/// [`BackupError`]: the backup is damaged, the data directory is not empty, or the disk refused.
pub fn restore(folder: &Path, options: &ClusterOptions) -> Result<Manifest, BackupError> {
    let manifest = verify(folder)?;
    make_empty(&options.dir)?;
    let own = Member {
        address: options.peer_listen.to_string(),
        incarnation: Incarnation::new(),
    };
    let (log, tables) = node::open(options, false)?;
    let mut version = FormatVersion::MIN;
    let data_groups = manifest.groups.last().map_or(0, |it| it.group);
    for group in &manifest.groups {
        let mut tables = tables.group(GroupId(group.group))?;
        fill(folder, &mut tables)?;
        millrace_machine::forget_layout(&mut tables)?;
        found(&mut tables, (options.node, &own))?;
        check_whole(&tables, &log)?;
        if tables.id() == GroupId::CATALOG {
            let catalog = Machine::open(GroupId::CATALOG, tables)?.catalog();
            version = catalog.version;
            let exists = |id: &u32| !catalog.layout.dissolved.contains(&GroupId(*id));
            if !(0..=data_groups)
                .filter(exists)
                .eq(manifest.groups.iter().map(|it| it.group))
            {
                return Err(Fault::new(
                    "restore the backup",
                    "its manifest does not list all groups",
                )
                .into());
            }
        }
    }
    drop(tables);
    close(&log)?;

    IdentityFile::restored(&options.dir, (options.node, own), version, data_groups)?;
    Ok(manifest)
}

/// Puts what the backup has of a group into its tables.
fn fill(folder: &Path, tables: &mut GroupTables) -> Result<(), BackupError> {
    let mut incoming = Incoming::begin(&tables.handle())?;
    each_chunk(folder, tables.id().0, |chunk| incoming.push(chunk))?;
    tables.install(incoming.finish()?)?;
    Ok(())
}

/// Makes a node the only member of a group. Terms begin anew, as votes do; indexes go on, since
/// stored events are named by them.
fn found(tables: &mut GroupTables, (node, own): (u64, &Member)) -> Result<(), Fault> {
    let applied = tables.applied();
    let at = types::position(0, applied);
    let members = BTreeMap::from([(node, own.clone())]);
    let membership = Membership::new(vec![BTreeSet::from([node])], members);
    let membership = membership.map_err(|error| Fault::new("initialize a group", error))?;
    let membership = StoredMembership::new(Some(at), membership);
    tables.set_system(position::APPLIED, codec::encode_position(&at));
    tables.set_system(position::MEMBERSHIP, codec::encode_membership(&membership));
    tables.commit(applied);
    tables.flush()
}

fn close(log: &Log) -> Result<(), Fault> {
    let closed = log.close();
    closed.map_err(|error| Fault::new("close the log", error))
}
