//! Records a release: `tests/release/record` runs this with the binary of that release.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

use millrace_tests::{Broker, Cli, Session, repository};
use serde_json::json;

use super::fixture::{ARCHIVE, BEGUN, Fixture, HELD, LATER, OPENED, POPULATED, RESTORED, Remote};
use super::stored::cluster_status;
use super::{BALANCED, CHANGES, ON_HOLD, PROJECTS, commands, interface, read};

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
    for folder in [CHANGES, PROJECTS, ON_HOLD, BALANCED] {
        record_fixture(&source, &scripts.join(folder), &release.join(folder));
    }
    record_fixture(&source, &scripts, &release);
    interface::record(&source, &release);
}

/// Writes the script `name` into `release`, with the responses that `run` fills in.
fn record_script(scripts: &Path, release: &Path, name: &str, run: impl FnOnce(&str) -> String) {
    if !scripts.join(name).exists() {
        return;
    }

    let script = read(scripts, name);
    let (_, steps) = script.split_once('\n').expect("a first line");
    let title = format!("# Recorded from the script {name} by tests/release/record.\n");
    fs::write(release.join(name), title + &run(steps)).unwrap();
}

fn record_fixture(source: &Path, scripts: &Path, release: &Path) {
    fs::create_dir_all(release).unwrap();
    let (original, populated) = populate(source, scripts);
    pack(&original, release);
    // Opening changes a data directory, so the rest happens on copies.
    let audit = Fixture::unpack(release).check();
    let copy = Fixture::unpack(release);
    let record = |session: &mut Session, name| {
        let run = |steps: &str| session.run(&populated.substitute(steps));
        record_script(scripts, release, name, run);
    };
    let _remote = copy.open_remote(OPENED);
    let (mut broker, mut session) = copy.open(OPENED, &[]);
    let manifest =
        json!({"format_version": cluster_status(&broker)["format_version"], "audit": audit});
    fs::write(release.join("manifest.json"), format!("{manifest:#}\n")).unwrap();
    record(&mut session, "layout.txt");
    record(&mut session, "stored.txt");
    copy.back_up(&broker, &original.path("backup"));
    record(&mut session, "access.txt");
    record(&mut session, "resumed.txt");
    record(&mut session, "used.txt");
    broker.kill();
    let (_broker, mut session) = copy.open(LATER, &[]);
    record(&mut session, "later.txt");

    let run_commands = |steps: &str| commands::run(release, steps);
    record_script(scripts, release, commands::SCRIPT, run_commands);

    pack(&original, release);
}

/// Fills a new data directory, and kills its broker.
fn populate(source: &Path, scripts: &Path) -> (Fixture, Session) {
    let fixture = Fixture::empty();
    let copy = Cli::program("cp").arg("-r");
    copy.args([source.join("components"), fixture.path("")])
        .ok();
    if scripts.join("files").exists() {
        // A project file can name only components in its own folder.
        let folders = [scripts.join("files/."), fixture.path("components")];
        Cli::program("cp").arg("-r").args(folders).ok();
    }
    let with_remote = [BALANCED, ON_HOLD, PROJECTS, CHANGES];
    if with_remote.iter().any(|folder| scripts.ends_with(folder)) {
        fs::create_dir(fixture.path("remote")).unwrap();
    }
    if scripts.ends_with(CHANGES) {
        let flags = ["--groups", "3", "--format-version-max", "3"];
        let (_broker, mut session) = fixture.open(BEGUN, &flags);
        session.run(&read(scripts, "format-3.txt"));
    }
    let remote = fixture.open_remote(POPULATED);
    let (mut broker, mut session) = fixture.open(POPULATED, &["--groups", "3"]);
    session.run(&read(scripts, "populate.txt"));
    match remote {
        Some(remote) if scripts.ends_with(ON_HOLD) => {
            restore_and_hold(&fixture, scripts, &mut session, broker, remote);
        }
        Some(_remote) if scripts.ends_with(PROJECTS) => {
            link_and_stage(&fixture, scripts, &mut session, broker);
        }
        Some(_remote) if scripts.ends_with(CHANGES) => {
            session.run(&read(scripts, "linked.txt"));
            broker.kill();
        }
        _ => broker.kill(),
    }
    let has_last = |part| !files_with(&fixture, &["only-in-the-log".into()], &[part]).is_empty();
    assert!(has_last("data/log"));
    assert!(!has_last("data/tables"), "nothing to replay: record again");
    // Segments and journals are preallocated.
    let sparse = Cli::program("find").arg(fixture.path(""));
    sparse
        .line("-size +1M -exec fallocate --dig-holes {} ;")
        .ok();
    // A cache of machine code for this processor.
    for cache in ["data/compiled", "remote/compiled"].map(|it| fixture.path(it)) {
        if cache.exists() {
            fs::remove_dir_all(cache).unwrap();
        }
    }
    (fixture, session)
}

/// Stages an import late enough that it has not expired when the fixture is opened. The broker is
/// killed in the end.
fn link_and_stage(fixture: &Fixture, scripts: &Path, session: &mut Session, broker: Broker) {
    session.run(&read(scripts, "linked.txt"));
    drop(broker);

    let (broker, _) = fixture.open(HELD, &[]);
    broker.url().clone_into(&mut session.url);
    session.run(&read(scripts, "staged.txt"));
}

/// Restores the second broker from a backup that lacks `lost.txt`, and puts the first on hold.
/// Both are killed in the end.
fn restore_and_hold(
    fixture: &Fixture,
    scripts: &Path,
    session: &mut Session,
    broker: Broker,
    remote: Remote,
) {
    session.run(&read(scripts, "linked.txt"));
    fixture.back_up(&remote.broker, &fixture.path("remote-backup"));
    session.run(&read(scripts, "lost.txt"));
    drop((broker, remote));
    fixture.restore("remote", "remote-backup", RESTORED);
    for (script, clock, flags) in [
        ("restored.txt", RESTORED, &[][..]),
        ("held.txt", HELD, &["--hold"]),
    ] {
        let _remote = fixture.open_remote(clock);
        let (broker, _) = fixture.open(clock, flags);
        broker.url().clone_into(&mut session.url);
        session.run(&read(scripts, script));
    }
}

/// Writes the archive, which must hold no path of this machine.
fn pack(fixture: &Fixture, release: &Path) {
    let mut folders = vec!["data", "remote", "backup", "components"];
    folders.retain(|it| fixture.path(it).exists());
    let home = PathBuf::from(std::env::var("HOME").unwrap());
    let paths =
        [repository(), &std::env::temp_dir(), &home].map(|path| path.join("").into_os_string());
    assert_eq!(files_with(fixture, &paths, &folders), "", "local paths");
    let tar = Cli::program("tar").dir(fixture.path(""));
    let tar = tar.line("--sparse --sort=name --owner=0 --group=0 --numeric-owner -cJf");
    let tar = tar.arg(release.join(ARCHIVE)).args(folders);
    // A window that spans the archive: the log, the tables and the backup repeat the components.
    tar.env("XZ_OPT", "-9").ok();
}

/// The files in `folders` that hold one of these texts, one a line.
fn files_with(fixture: &Fixture, texts: &[OsString], folders: &[&str]) -> String {
    let grep = Cli::program("grep").dir(fixture.path(""));
    let grep = texts.iter().fold(grep, |grep, it| grep.arg("-e").arg(it));
    let found = grep.arg("-rlF").args(folders).run();
    assert!(found.stderr.is_empty(), "{found:?}");
    found.stdout
}
