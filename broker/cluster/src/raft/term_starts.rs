//! The first entries of a group's recent terms. They are a system row, so a snapshot shows where
//! its history has branched off from that of the receiver.

use millrace_model::Fault;
use millrace_model::base::row;
use millrace_store::log::LogId;
use millrace_store::tables::{GroupTables, Staging};

/// The name of the row, which holds pairs of term and index.
const ROW: &str = "terms";

/// The most terms in the row.
const TERMS_MAX: usize = 256;

/// Records that `first` is the first entry of its term.
pub(super) fn add(tables: &mut GroupTables, first: LogId) -> Result<(), Fault> {
    let mut starts = decode(tables.system(ROW)?.as_deref())?;
    starts.push((first.term, first.index));
    starts.drain(..starts.len().saturating_sub(TERMS_MAX));
    tables.set_system(ROW, row::encode(&starts));
    Ok(())
}

/// Forgets all terms, for a restored group, whose terms start again.
pub(crate) fn clear(tables: &mut GroupTables) -> Result<(), Fault> {
    if tables.system(ROW)?.is_some() {
        tables.set_system(ROW, row::encode(&Vec::<(u64, u64)>::new()));
    }
    Ok(())
}

/// The first entries of the terms that a received snapshot has recorded.
pub(super) fn of_snapshot(staging: &Staging) -> Result<Vec<LogId>, Fault> {
    let starts = decode(staging.system(ROW)?.as_deref())?.into_iter();
    Ok(starts.map(|(term, index)| LogId { term, index }).collect())
}

fn decode(stored: Option<&[u8]>) -> Result<Vec<(u64, u64)>, Fault> {
    stored.map_or(Ok(Vec::new()), |bytes| row::decode("the terms", bytes))
}
