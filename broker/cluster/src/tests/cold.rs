//! Payloads that are not in memory.

use std::fs::File;
use std::path::Path;
use std::pin::pin;
use std::process::Command;
use std::task::Poll;

use bytes::Bytes;
use millrace_model::log::query::States;
use millrace_model::{Answer, GroupId, PayloadRef, Query, QueueConfig, ReplicatedLog as _};
use tempfile::TempDir;

use super::client::send_text;
use super::life::queue;
use super::rig::Rig;
use crate::Cluster;

/// Makes the kernel forget the bytes of all files in `folder`.
fn leave_page_cache(folder: &Path) {
    for file in std::fs::read_dir(folder).unwrap() {
        let path = file.unwrap().path();
        // It forgets only what is on the disk.
        File::open(&path).unwrap().sync_all().unwrap();
        let input = format!("if={}", path.display());
        let dropped = Command::new("dd")
            .args([&input, "iflag=nocache", "count=0"])
            .output();
        assert!(dropped.unwrap().status.success());
    }
}

#[tokio::test]
#[ignore = "needs /var/tmp on a disk; run by tests/run unit"]
async fn a_payload_that_is_not_in_memory_is_waited_for_and_nobody_else_waits() {
    assert!(new_node_reads_at_once(false).await);
    // The kernel keeps a page that the log's writer touches again, and the node then caches its
    // block. So each attempt needs a new node.
    for _ in 0..50 {
        if !new_node_reads_at_once(true).await {
            return;
        }
    }
    panic!("read at once, 50 times, what was not in memory");
}

async fn new_node_reads_at_once(is_evicted: bool) -> bool {
    let mut rig = Rig::new(1);
    // On a disk. The usual folder may be in memory, and the kernel never reads there at once.
    rig.dirs.insert(1, TempDir::new_in("/var/tmp").unwrap());
    let mut options = rig.options(1);
    options.log.cache_bytes = 0;
    let folder = options.dir.join("log");
    let node = Cluster::start(options).await.unwrap();
    let queue = queue(&node, "q", QueueConfig::default()).await;
    send_text(&node, queue, "an event").await;
    let peek = Query::Peek {
        queue,
        states: States {
            ready: true,
            delayed: false,
            leased: false,
        },
        after: None,
        limit: 1,
    };
    let peeked = node.query(GroupId::DATA, peek).await.unwrap();
    let Answer::Peeked(entries) = peeked else {
        panic!("{peeked:?}");
    };
    let places = [entries[0].payload];
    if is_evicted {
        leave_page_cache(&folder);
    }
    let is_at_once = reads_at_once(&node, &places).await;
    node.stop().await.unwrap();
    is_at_once
}

/// Reads the one event; whether nothing was waited for.
async fn reads_at_once(node: &Cluster, places: &[PayloadRef]) -> bool {
    let mut read = pin!(node.node.payloads(GroupId::DATA, places));
    let first = futures::poll!(&mut read);
    let is_at_once = first.is_ready();
    let events = match first {
        Poll::Ready(events) => events,
        Poll::Pending => read.await,
    };
    assert_eq!(events.unwrap(), [Bytes::from("an event")]);
    is_at_once
}
