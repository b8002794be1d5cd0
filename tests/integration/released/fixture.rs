//! [`Fixture`]: the files that a release has written, and brokers that open them.
//!
//! Every broker here starts at a fixed time of day, so that leases, keys and retention periods are
//! as old at each run of the tests.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use millrace_tests::{Broker, Cli, Groups, Session, cli, faketime};
use serde_json::Value;
use tempfile::TempDir;

use super::token_server::TokenServer;

/// Holds `data`, `backup` and `components`, and `remote` if the scripts need a second broker.
pub(super) const ARCHIVE: &str = "fixtures.tar.xz";

/// When `format-3.txt` runs.
pub(super) const BEGUN: &str = "@2015-12-31 23:50:00";
/// When `populate.txt` runs.
pub(super) const POPULATED: &str = "@2016-01-01 00:00:00";
/// When `restored.txt` runs.
pub(super) const RESTORED: &str = "@2016-01-01 00:10:00";
/// When `held.txt` or `staged.txt` runs.
pub(super) const HELD: &str = "@2016-01-01 00:20:00";
/// When the fixtures are opened.
pub(super) const OPENED: &str = "@2016-01-01 01:00:00";
/// When `later.txt` runs.
pub(super) const LATER: &str = "@2016-01-01 03:00:00";

const FREE: &str = "127.0.0.1:0";

/// The servers at fixed addresses. The lock is dropped last.
pub(super) struct Remote {
    _token_server: TokenServer,
    pub(super) broker: Broker,
    _lock: File,
}

/// A temporary folder with the contents of [`ARCHIVE`].
pub(super) struct Fixture {
    folder: TempDir,
}

impl Fixture {
    pub(super) fn empty() -> Self {
        let folder = TempDir::new().unwrap();
        fs::write(folder.path().join("tokens"), Session::OPERATOR_TOKEN).unwrap();
        Self { folder }
    }

    pub(super) fn unpack(release: &Path) -> Self {
        let fixture = Self::empty();
        let tar = Cli::program("tar").dir(fixture.path(""));
        tar.arg("-xJf").arg(release.join(ARCHIVE)).ok();
        fixture
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Runs `millrace` in the folder.
    #[track_caller]
    fn command(&self, args: &[&str]) -> String {
        Cli::new(args).dir(self.path("")).ok()
    }

    /// Audits `data`, which includes a replay of its whole log.
    #[track_caller]
    pub(super) fn check(&self) -> Value {
        serde_json::from_str(&self.command(&["check", "--output", "json", "data"])).unwrap()
    }

    /// Writes a backup of a running broker into the folder `to`.
    pub(super) fn back_up(&self, broker: &Broker, to: &Path) {
        let backup = cli("backup --token-file tokens --to").arg(to);
        backup.server(broker.url()).dir(self.path("")).ok();
    }

    /// Replaces the directory `data` with one that is restored from `backup` at the time `clock`.
    pub(super) fn restore(&self, data: &str, backup: &str, clock: &str) {
        fs::rename(self.path(data), self.path("former")).unwrap();
        self.command(&["backup", "verify", backup]);
        let restore = Cli::new(&["restore", backup, "--data", data]).dir(self.path(""));
        restore.envs(faketime::environment(clock)).ok();
        // A backup leaves it out, and operators keep a copy.
        let secrets = |data| self.path(data).join("shared-secrets");
        fs::copy(secrets("former"), secrets(data)).unwrap();
    }

    /// Starts a broker on `data` at the time `clock`, with more flags.
    pub(super) fn open(&self, clock: &str, flags: &[&str]) -> (Broker, Session) {
        let broker = self.start("data", clock, &[&["--listen", FREE], flags].concat());
        let mut session = Session::new(broker.url(), &self.path("components"));
        session.clock = faketime::environment(clock);
        (broker, session)
    }

    /// Starts the second broker, if the fixture has one. Other tests wait for its address.
    pub(super) fn open_remote(&self, clock: &str) -> Option<Remote> {
        self.path("remote").exists().then(|| {
            // Another user may own the file.
            let path = std::env::temp_dir().join("millrace-remote.lock");
            let lock = File::open(&path).or_else(|_| File::create(&path)).unwrap();
            lock.lock().unwrap();
            let flags = ["--listen", Session::REMOTE];
            Remote {
                broker: self.start("remote", clock, &flags),
                _token_server: TokenServer::start(),
                _lock: lock,
            }
        })
    }

    fn start(&self, data: &str, clock: &str, flags: &[&str]) -> Broker {
        let mut broker = Broker::idle(&[&["--peer-listen", FREE], flags].concat());
        broker.keep_data_in(self.path(data));
        broker.use_groups(Groups::Fixed(1));
        let tokens = self.path("tokens");
        broker.set("MILLRACE_OPERATOR_TOKENS", tokens.to_str().unwrap());
        broker.set("MILLRACE_PUSH_ALLOW", "127.0.0.0/8");
        for (variable, value) in &faketime::environment(clock) {
            broker.set(variable, value);
        }
        broker.restart();
        broker
    }
}
