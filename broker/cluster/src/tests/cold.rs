//! Payloads that are not in memory.

use std::fs::File;
use std::path::Path;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use millrace_model::log::query::States;
use millrace_model::{GroupId, PayloadRef, Query, QueryResponse, QueueConfig, ReplicatedLog as _};
use tempfile::TempDir;

use super::client::send_text;
use super::life::queue;
use super::rig::TestCluster;
use crate::Cluster;

/// Makes the kernel forget the bytes of all files in `folder`.
fn leave_page_cache(folder: &Path) {
    for file in std::fs::read_dir(folder).unwrap() {
        let path = file.unwrap().path();
        // It forgets only what is on the disk.
        File::open(&path).unwrap().sync_all().unwrap();
        let input = format!("if={}", path.display());
        let dropped = millrace_tests::command("dd")
            .args([&input, "iflag=nocache", "count=0"])
            .output();
        assert!(dropped.unwrap().status.success());
    }
}

/// Moves the files of `folder` to another file system, and leaves a link in its place.
fn move_files(folder: &Path, to: &Path) {
    for file in std::fs::read_dir(folder).unwrap().map(Result::unwrap) {
        std::fs::copy(file.path(), to.join(file.file_name())).unwrap();
    }
    std::fs::remove_dir_all(folder).unwrap();
    std::os::unix::fs::symlink(to, folder).unwrap();
}

#[tokio::test]
#[ignore = "needs /var/tmp on a disk, and /dev/shm; run by tests/run unit"]
async fn reading_a_cold_payload_delays_no_other_receive() {
    assert_ne!(read_on_new_node(Place::Cached).await, Read::Yielded);
    assert_eq!(read_on_new_node(Place::Refused).await, Read::Yielded);
    // An evicted page can still come at once: a read with `RWF_NOWAIT` starts the transfer, and a
    // virtual disk may finish it before the call returns. The node then caches the block, so each
    // attempt needs a new node.
    let mut blocked = 0;
    for _ in 0..50 {
        match read_on_new_node(Place::Evicted).await {
            Read::Yielded => return,
            Read::Blocked => blocked += 1,
            Read::AtOnce => {}
        }
    }
    // A few may have waited for a lock.
    assert!(blocked < 5, "{blocked} of 50 reads blocked the thread");
}

/// Where the kernel has a payload.
#[derive(Clone, Copy, PartialEq)]
enum Place {
    Cached,
    Evicted,
    /// On tmpfs, which refuses every read with `RWF_NOWAIT`. So it is cold on any machine.
    Refused,
}

/// What the first poll of a read did.
#[derive(Debug, PartialEq)]
enum Read {
    AtOnce,
    Blocked,
    Yielded,
}

/// How often this thread has slept.
fn sleeps() -> u64 {
    let status = std::fs::read_to_string("/proc/thread-self/status").unwrap();
    let mut lines = status.lines();
    let count = lines.find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"));
    count.unwrap().trim().parse().unwrap()
}

async fn read_on_new_node(place: Place) -> Read {
    let mut rig = TestCluster::new(1);
    // On a disk. The usual folder may be in memory, and the kernel never reads there at once.
    rig.dirs.insert(1, TempDir::new_in("/var/tmp").unwrap());
    let mut options = rig.options(1);
    options.log.cache_bytes = 0;
    let folder = options.dir.join("log");
    let memory = TempDir::new_in("/dev/shm").unwrap();
    if place == Place::Refused {
        // Only the log and no reserve, since a container has little space there.
        let first = Cluster::start(rig.options(1)).await.unwrap();
        first.stop().await.unwrap();
        drop(first);
        move_files(&folder, memory.path());
        options.log.disk_reserve_bytes = 0;
    }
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
    let QueryResponse::Peeked(entries) = peeked else {
        panic!("{peeked:?}");
    };
    let places = [entries[0].payload];
    if place == Place::Evicted {
        leave_page_cache(&folder);
    }
    let read = read_event(&node, &places).await;
    node.stop().await.unwrap();
    read
}

async fn read_event(node: &Cluster, places: &[PayloadRef]) -> Read {
    let mut read = pin!(node.node.payloads(GroupId::DATA, places));
    // A free blocking thread could finish the read within the first poll, so this pool has none.
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.worker_threads(1).max_blocking_threads(1);
    let pool = builder.enable_time().build().unwrap();
    let (release, released) = std::sync::mpsc::channel::<()>();
    pool.spawn_blocking(move || released.recv());
    let slept = sleeps();
    let first = {
        let _entered = pool.enter();
        read.as_mut().poll(&mut Context::from_waker(Waker::noop()))
    };
    let has_slept = sleeps() != slept;
    drop(release);
    let (how, events) = match first {
        Poll::Ready(events) if has_slept => (Read::Blocked, events),
        Poll::Ready(events) => (Read::AtOnce, events),
        Poll::Pending => (Read::Yielded, read.await),
    };
    pool.shutdown_background();
    assert_eq!(events.unwrap(), [Bytes::from("an event")]);
    how
}
