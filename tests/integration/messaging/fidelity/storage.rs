//! Files are private, and a full btrfs does not stop consumers.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use millrace_tests::{Broker, Cli, Client, LoopDisk, assert_contains, millrace};
use serde_json::json;

use crate::scene::{drain, queue, receive, send, settle};

/// Runs the rest of a command line with the umask that most shells have.
const USUAL_UMASK: [&str; 4] = ["sh", "-c", "umask 022 && exec \"$@\"", "sh"];

const BTRFS_MEBIBYTES: u32 = 600;
const EVENTS: u32 = 30;

fn mode(path: &Path) -> u32 {
    fs::metadata(path).expect("it exists").permissions().mode() & 0o777
}

#[track_caller]
fn assert_private(path: &Path) {
    let private = if path.is_dir() { 0o700 } else { 0o600 };
    assert_eq!(mode(path), private, "{}", path.display());
    for entry in fs::read_dir(path).into_iter().flatten() {
        assert_private(&entry.expect("an entry").path());
    }
}

#[test]
fn data_backups_and_restored_data_are_private() {
    let mut broker = Broker::with_flags(&[]);
    broker.run_in(USUAL_UMASK.map(str::to_owned).into());
    broker.restart();
    queue(&broker.client(), "q");
    send(&broker.client(), "q", &json!("private"));
    let folder = tempfile::tempdir().expect("a directory");
    for line in ["backup --to backup", "restore backup --data restored"] {
        let shell = Cli::program(USUAL_UMASK[0]).args(&USUAL_UMASK[1..]);
        let command = shell.arg(millrace()).line(line).dir(&folder);
        command.env("MILLRACE_SERVER", broker.url()).ok();
    }
    assert!(broker.stop().success());
    assert!(!broker.log().contains("chmod"), "{}", broker.log());
    assert_private(broker.data());
    assert_private(&folder.path().join("backup"));
    assert_private(&folder.path().join("restored"));
}

#[test]
fn a_public_data_directory_keeps_working_with_a_warning() {
    // Not in `TMPDIR`, which may be private itself.
    let folder = tempfile::tempdir_in("/tmp").expect("a directory");
    let mut broker = Broker::start_in(&folder.path().join("data"));
    queue(&broker.client(), "q");
    send(&broker.client(), "q", &json!(1));
    assert!(broker.stop().success());
    for directory in [folder.path(), broker.data(), &broker.data().join("log")] {
        fs::set_permissions(directory, Permissions::from_mode(0o755)).expect("ours");
    }
    broker.restart();
    assert!(broker.log().contains("chmod 700"), "{}", broker.log());
    assert_eq!(mode(broker.data()), 0o755);
    assert_eq!(drain(&broker.client(), "q"), [json!(1)]);
}

/// Fills the disk while the broker is paused. A running broker would shut down if `dd` took the
/// last free space during a table write.
fn fill(disk: &LoopDisk, broker: &Broker) {
    broker.signal("STOP");
    // btrfs returns reserved space at each sync, so one round does not fill it.
    for size in ["bs=1M", "bs=4k", "bs=4k"] {
        let ballast = format!("of={}", disk.path().join(size).display());
        let fill = Cli::program("dd").args(["if=/dev/zero", size, &ballast]);
        fill.line("oflag=append conv=notrunc").run().failed();
        Cli::program("sync").arg("-f").arg(disk.path()).ok();
    }
    broker.signal("CONT");
}

/// Receives and acknowledges the next event of `q`, which must be this one.
fn consume(client: &Client, number: u32) {
    let received = receive(client, "q", 1);
    assert_eq!(received[0]["event"]["data"], number);
    settle(client, "q", "ack", &received, json!({})).expect(200);
}

fn send_events(broker: &Broker) {
    let client = broker.client();
    queue(&client, "q");
    for number in 0..EVENTS {
        send(&client, "q", &json!(number));
    }
}

#[test]
#[ignore = "needs root and btrfs; run by tests/run disks"]
fn receives_and_acks_go_on_when_btrfs_is_full() {
    let disk = LoopDisk::make_btrfs(BTRFS_MEBIBYTES);
    let broker = Broker::start_in(&disk.path().join("data"));
    send_events(&broker);

    fill(&disk, &broker);
    let client = broker.client();
    for number in 0..EVENTS {
        consume(&client, number);
    }

    let log = broker.log();
    assert!(
        !log.contains("removing a spare"),
        "overwrites needed space: {log}"
    );
}

#[test]
#[ignore = "needs root and btrfs; run by tests/run disks"]
fn receives_and_acks_go_on_when_the_log_is_copied_on_write() {
    let disk = LoopDisk::make_btrfs(BTRFS_MEBIBYTES);
    let mut broker = Broker::start();
    send_events(&broker);
    assert!(broker.stop().success());
    // Copies lack the attribute that disables copy-on-write.
    let data = disk.path().join("data");
    let copy = Cli::program("cp").line("-r --sparse=never");
    copy.args([broker.data(), &data]).ok();
    broker.keep_data_in(data);
    broker.restart();

    let client = broker.client();
    for number in 0..EVENTS {
        // A table flush can free reserved disk space. Refill until a log write runs out of space.
        if !broker.log().contains("removing a spare") {
            fill(&disk, &broker);
        }
        consume(&client, number);
    }

    assert_contains(&broker.log(), "removing a spare");
}
