//! Measures the time that a flush takes per written or removed row.
//!
//! `cargo bench -p millrace-store --features bench`

use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, Instant};

use millrace_model::{GroupId, Tables as _};
use millrace_store::log::{Log, LogOptions};
use millrace_store::tables::{TableOptions, TableStore};

/// Few enough rows that their size does not trigger a flush.
const ROWS: u32 = 20_000;

fn main() -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir()?;
    let log = Log::open(dir.path().join("log"), LogOptions::default())?;
    let mut options = TableOptions::new(Arc::new(log));
    options.flush_age = Duration::from_secs(3_600);
    options.sync_age = options.flush_age;
    let store = TableStore::open(dir.path().join("tables"), options)?;
    let mut tables = store.group(GroupId::DATA)?;
    for (index, action) in [(1, "write"), (2, "remove")] {
        for row in 0..ROWS {
            let key = [&b"e"[..], &row.to_be_bytes()].concat();
            if index == 1 {
                tables.insert(&key, vec![1; 40]);
            } else {
                tables.remove(&key);
            }
        }
        tables.commit(index);
        let began = Instant::now();
        tables.flush()?;
        println!("{action}: {:?} per row", began.elapsed() / ROWS);
    }
    Ok(())
}
