//! Records a release: `tests/release/record` runs this with the binary of that release.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use millrace_tests::{Session, repository};
use serde_json::json;

use super::fixture::{ARCHIVE, Fixture, LATER, OPENED, POPULATED, output};
use super::stored::cluster_status;
use super::{interface, read};

#[test]
#[ignore = "run by tests/release/record"]
fn record_a_release() {
    let variable = |name| std::env::var(name).expect("set by tests/release/record");
    let source = PathBuf::from(variable("RELEASE_SOURCE"));
    let release = repository().join("tests/release");
    let (scripts, release) = (
        release.join("scripts"),
        release.join(variable("RELEASE_VERSION")),
    );
    fs::create_dir_all(&release).unwrap();

    let (original, populated) = populate(&source, &scripts);
    pack(&original, &release, &["data", "components"]);
    // Opening changes a data directory, so the rest happens on copies.
    let audit = Fixture::unpack(&release).check();
    let copy = Fixture::unpack(&release);
    let record = |session: &mut Session, name| {
        let script = populated.substitute(&read(&scripts, name));
        let (_, steps) = script.split_once('\n').expect("a first line");
        let title = format!("# Recorded from ../scripts/{name} by tests/release/record.\n");
        fs::write(release.join(name), title + &session.run(steps)).unwrap();
    };
    let (mut broker, mut session) = copy.open(OPENED, &[]);
    let manifest =
        json!({"format_version": cluster_status(&broker)["format_version"], "audit": audit});
    fs::write(release.join("manifest.json"), format!("{manifest:#}\n")).unwrap();
    record(&mut session, "stored.txt");
    let backup = original.path("backup");
    let to = backup.to_str().unwrap();
    copy.command(&[
        "backup",
        "--server",
        broker.url(),
        "--token-file",
        "tokens",
        "--to",
        to,
    ]);
    record(&mut session, "access.txt");
    record(&mut session, "used.txt");
    broker.kill();
    let (_broker, mut session) = copy.open(LATER, &[]);
    record(&mut session, "later.txt");

    pack(&original, &release, &["data", "backup", "components"]);
    interface::record(&source, &release);
}

/// Fills a new data directory, and kills its broker.
fn populate(source: &Path, scripts: &Path) -> (Fixture, Session) {
    let fixture = Fixture::empty();
    let mut copy = Command::new("cp");
    output(
        copy.arg("-r")
            .arg(source.join("components"))
            .arg(fixture.path("")),
    );
    let (mut broker, mut session) = fixture.open(POPULATED, &["--groups", "3"]);
    session.run(&read(scripts, "lenient.txt"));
    session.run(&read(scripts, "populate.txt"));
    broker.kill();
    let has_last = |part| !files_with(&fixture, &["only-in-the-log".into()], &[part]).is_empty();
    assert!(has_last("data/log"));
    assert!(!has_last("data/tables"), "nothing to replay: record again");
    // Segments and journals are preallocated.
    let mut sparse = Command::new("find");
    sparse.arg(fixture.path("data")).args(["-size", "+1M"]);
    output(sparse.args(["-exec", "fallocate", "--dig-holes", "{}", ";"]));
    // A cache of machine code for this processor.
    fs::remove_dir_all(fixture.path("data/compiled")).unwrap();
    (fixture, session)
}

/// Writes the archive, which must hold no path of this machine.
fn pack(fixture: &Fixture, release: &Path, folders: &[&str]) {
    let home = PathBuf::from(std::env::var("HOME").unwrap());
    let paths =
        [repository(), &std::env::temp_dir(), &home].map(|path| path.join("").into_os_string());
    assert_eq!(files_with(fixture, &paths, folders), "", "local paths");
    let mut tar = Command::new("tar");
    tar.args([
        "--sparse",
        "--sort=name",
        "--owner=0",
        "--group=0",
        "--numeric-owner",
        "-cJf",
    ]);
    tar.arg(release.join(ARCHIVE)).args(folders);
    // A window that spans the archive: the log, the tables and the backup repeat the components.
    output(tar.env("XZ_OPT", "-9").current_dir(fixture.path("")));
}

/// The files in `folders` that hold one of these texts, one a line.
fn files_with(fixture: &Fixture, texts: &[OsString], folders: &[&str]) -> String {
    let mut grep = Command::new("grep");
    for text in texts {
        grep.arg("-e").arg(text);
    }
    let found = grep.arg("-rlF").args(folders).current_dir(fixture.path(""));
    let found = found.output().unwrap();
    assert!(found.stderr.is_empty(), "{found:?}");
    String::from_utf8(found.stdout).unwrap()
}
