//! First starts that were cut off: nothing was acknowledged, so whatever they left is no loss.

use std::fs;
use std::path::Path;

use bytes::Bytes;
use millrace_model::{FormatVersion, Outcome, QueueConfig};
use tempfile::TempDir;

use super::life::{options, queue, send};
use crate::membership::identity::IdentityFile;
use crate::{Cluster, node};

/// What a first start has made when it opens log and tables for the first time.
fn made(dir: &TempDir) -> IdentityFile {
    let identity = IdentityFile::open(dir.path(), 1, FormatVersion::MAX, None).unwrap();
    let (log, tables) = node::open(&options(dir), identity.was_opened()).unwrap();
    assert!(log.is_new() && tables.is_new() && !identity.was_opened());
    identity
}

/// The node starts, and serves.
async fn serves(dir: &TempDir, what: &str) {
    let cluster = Cluster::start(options(dir)).await;
    let cluster = cluster.unwrap_or_else(|fault| panic!("{what}: {fault}"));
    let queue = queue(&cluster, "q", QueueConfig::default()).await;
    let sent = send(&cluster, queue, vec![Bytes::from_static(b"first")]).await;
    assert!(matches!(sent, Outcome::Accepted(_)), "{what}: {sent:?}");
    cluster.stop().await.unwrap();
}

/// Everything below `dir`, files before the folders that they lie in.
fn all_below(dir: &Path) -> Vec<std::path::PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(all_below(&path));
        }
        found.push(path);
    }
    found
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tables_that_were_half_made_are_made_again() {
    let pattern = millrace_tests::fast_temp_dir().unwrap();
    made(&pattern);
    let files = all_below(&pattern.path().join("tables"));
    assert!(files.len() > 4, "{files:?}");
    for file in files {
        let dir = millrace_tests::fast_temp_dir().unwrap();
        made(&dir);
        let lacking = dir.path().join(file.strip_prefix(pattern.path()).unwrap());
        if lacking.is_dir() {
            fs::remove_dir_all(&lacking).unwrap();
        } else {
            fs::remove_file(&lacking).unwrap();
        }
        serves(&dir, &format!("without {}", file.display())).await;
        let dir = millrace_tests::fast_temp_dir().unwrap();
        made(&dir);
        let empty = dir.path().join(file.strip_prefix(pattern.path()).unwrap());
        if empty.is_file() {
            fs::write(&empty, "").unwrap();
            serves(&dir, &format!("with an empty {}", file.display())).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_without_tables_is_no_loss_until_a_group_has_written_to_it() {
    for was_opened in [false, true] {
        let dir = millrace_tests::fast_temp_dir().unwrap();
        let mut identity = made(&dir);
        if was_opened {
            identity.opened(true).unwrap();
        }
        fs::remove_dir_all(dir.path().join("tables")).unwrap();
        serves(&dir, "a log without tables").await;
        fs::remove_dir_all(dir.path().join("tables")).unwrap();
        let refused = Cluster::start(options(&dir)).await.map(drop).unwrap_err();
        let says = "the tables folder is empty, the log folder is not";
        assert!(refused.to_string().contains(says), "{refused}");
    }
}

/// The file was put back from a copy that is older than all else.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn used_tables_are_never_recreated_regardless_of_the_identity() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    drop(made(&dir));
    let identity = fs::read(dir.path().join("identity")).unwrap();
    serves(&dir, "a whole first start").await;
    fs::write(dir.path().join("identity"), identity).unwrap();
    let (log, tables) = node::open(&options(&dir), false).unwrap();
    assert!(!log.is_new() && !tables.is_new());
}
