//! Opens the log and the tables of a node.

use std::sync::Arc;

use millrace_model::Fault;
use millrace_store::log::{Log, LogError};
use millrace_store::tables::{TableOptions, TableStore};

use crate::options::ClusterOptions;

/// Opens the log and the tables, and fails if one of them is lost. Unless `was_opened`, no group
/// has written anything yet, and any files are left over from an interrupted first start.
pub(crate) fn open(
    options: &ClusterOptions,
    was_opened: bool,
) -> Result<(Arc<Log>, TableStore), Fault> {
    let log = Log::open(options.dir.join("log"), options.log.clone()).map_err(unopened)?;
    let log = Arc::new(log);

    let is_used = was_opened || !log.groups().is_empty();
    let segments = Arc::clone(&log) as Arc<dyn millrace_store::refs::Segments>;
    let dir = options.dir.join("tables");
    let table_options = TableOptions::new(segments);
    let tables = if is_used {
        TableStore::open(dir, table_options)?
    } else {
        TableStore::create(dir, table_options)?
    };

    refuse_loss(&log, &tables)?;
    Ok((log, tables))
}

fn unopened(error: LogError) -> Fault {
    let context = "open the log";
    match error {
        LogError::Damage(_) | LogError::Lost(_) => Fault::damage(context, error),
        other => Fault::new(context, other),
    }
}

/// Refuses a directory that has lost its log or its tables. A log without tables is accepted only
/// while no group has written to it: then there was nothing to lose.
fn refuse_loss(log: &Log, tables: &TableStore) -> Result<(), Fault> {
    let (lost, kept) = match (log.is_new(), tables.is_new()) {
        (true, false) => ("log", "tables"),
        (false, true) if !log.groups().is_empty() => ("tables", "log"),
        _ => return Ok(()),
    };
    let reason = format!("the {lost} folder is empty, the {kept} folder is not");
    Err(Fault::damage("open the data", reason))
}
