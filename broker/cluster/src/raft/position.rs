//! The applied position and membership of a group. They are system rows of its tables, so snapshots
//! include them.

use millrace_model::Fault;
use millrace_store::tables::GroupTables;

use crate::raft::codec;
use crate::raft::types::{Position, StoredMembership, TypeConfig};

pub(crate) type SnapshotMeta = openraft::alias::SnapshotMetaOf<TypeConfig>;

/// System row of the position of the last applied entry.
pub(crate) const APPLIED: &str = "applied";
/// System row of the last applied membership.
pub(crate) const MEMBERSHIP: &str = "membership";

/// The position of the last entry that was applied to `tables`.
pub(crate) fn applied(tables: &GroupTables) -> Result<Option<Position>, Fault> {
    read(|name| tables.system(name)).map(|(applied, _)| applied)
}

/// Position and membership in the system rows of tables.
pub(crate) fn read(
    system: impl Fn(&str) -> Result<Option<Vec<u8>>, Fault>,
) -> Result<(Option<Position>, StoredMembership), Fault> {
    let applied = system(APPLIED)?.map(|row| codec::decode_position(&row));
    let membership = system(MEMBERSHIP)?.map(|row| codec::decode_membership(&row));
    let applied = applied.transpose().map_err(damaged)?;
    let membership = membership.transpose().map_err(damaged)?;
    Ok((applied, membership.unwrap_or_default()))
}

/// Position and membership as openraft's snapshot metadata.
pub(crate) fn snapshot_meta(
    system: impl Fn(&str) -> Result<Option<Vec<u8>>, Fault>,
) -> Result<SnapshotMeta, Fault> {
    let (last_log_id, last_membership) = read(system)?;
    Ok(SnapshotMeta {
        last_log_id,
        last_membership,
    })
}

fn damaged(error: std::io::Error) -> Fault {
    Fault::new("read the position of the tables", error)
}
