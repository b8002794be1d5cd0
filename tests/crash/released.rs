//! Three nodes of a release, upgraded under load to the broker under test.
//!
//! `tests/run --long upgrade` builds each release, and runs these tests with it.

mod canary;
mod redo;
mod windows;

use std::path::{Path, PathBuf};
use std::time::Duration;

use millrace_model::FormatVersion;
use millrace_tests::{Cli, Client, Cluster, Session, Setting, cli, millrace, repository};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::trial::CrashRun;
use crate::{alone, seed};
use canary::Canary;

/// Includes the catalog group. The scripts need three data groups.
const GROUPS: u64 = 4;

/// Deliveries of the load between two steps.
const DELIVERIES: u64 = 200;

/// Fills the log. A group that was quiet needs some 200 MiB from the others to drop its entries.
static BULK: [u8; 900 * 1024] = [b'x'; 900 * 1024];
const BULK_EVENTS: u64 = 270;

/// Longer than all members must have supported a format before the cluster is raised to it.
const GATE_DELAY: Duration = Duration::from_secs(5);

#[test]
#[ignore = "needs a build of a released commit; run by tests/run --long upgrade"]
fn a_rolling_upgrade_from_the_release_loses_nothing_and_opens_the_gate() {
    let _alone = alone();
    let mut upgrade = Upgrade::begin("upgrade from the release");
    let client = |upgrade: &Upgrade| Client::retrying(&upgrade.trial.cluster.url(2));
    let windows = has_format_3().then(|| windows::open(&client(&upgrade)));
    let bad_change = has_format_6().then(|| redo::make_and_roll_back(&client(&upgrade)));
    upgrade.restart(1, Version::New);
    // The old leader gets every kind of command from a new node, and then the reverse.
    upgrade.lead(2);
    upgrade.store_data(1);
    upgrade.restart(2, Version::New);
    upgrade.lead(1);
    upgrade.use_stored_data(3);
    upgrade.lead(3);
    upgrade.assert_gate_closed();
    upgrade.assert_named_as_old(3);
    if windows.is_some() {
        windows::fill(&client(&upgrade), 4..5);
    }

    upgrade.restart(3, Version::New);
    let newest = upgrade.status(3)["nodes"][2]["format_version_max"].clone();
    assert!(newest.as_u64() > Some(released_format()), "{newest}");
    upgrade.trial.cluster.wait("the gate to open", |_| {
        let is_raised = |node| upgrade.status(node)["format_version"] == newest;
        (1..=3).all(is_raised).then_some(())
    });
    upgrade.carry_load();
    if let Some(versions) = windows {
        windows::close(&client(&upgrade), &versions);
    }
    if let Some(number) = bad_change {
        redo::run_and_check(&upgrade.trial.cluster.url(2), number);
    }
    if let Some(canary) = upgrade.canary.take() {
        canary.promote(&client(&upgrade));
    }
    upgrade.assert_release_refused(2);
    upgrade.end();
}

#[test]
#[ignore = "needs a build of a released commit; run by tests/run --long upgrade"]
fn a_cluster_that_is_held_at_the_format_of_the_release_can_go_back() {
    let _alone = alone();
    let mut upgrade = Upgrade::begin("upgrade and back to the release");
    upgrade.restart(1, Version::Held);
    upgrade.restart(2, Version::Held);
    // The old node applies every kind of command that a new leader proposes.
    upgrade.lead(1);
    upgrade.store_data(2);
    upgrade.send_snapshot_to(3);
    upgrade.restart(3, Version::Held);
    upgrade.assert_gate_closed();

    // The release serves the data that the new nodes have written.
    for node in 1..=3 {
        upgrade.restart(node, Version::Released);
    }
    upgrade.use_stored_data(3);
    upgrade.end();
}

#[derive(Clone, Copy, Debug)]
enum Version {
    Released,
    /// The broker under test, held at the format of the release.
    Held,
    New,
}

struct Upgrade {
    trial: CrashRun,
    session: Session,
    canary: Option<Canary>,
    _files: TempDir,
}

impl Upgrade {
    /// Starts three nodes of the release, and the load.
    fn begin(name: &'static str) -> Self {
        let files = TempDir::new().unwrap();
        let archive = release().join("fixtures.tar.xz");
        let tar = Cli::program("tar").arg("-xJf").arg(archive);
        tar.line("components data/shared-secrets").dir(&files).ok();
        for fixture in ["projects", "changes"] {
            let archive = release().join(fixture).join("fixtures.tar.xz");
            if archive.exists() {
                let tar = Cli::program("tar").arg("-xJf").arg(archive);
                tar.arg("components").dir(&files).ok();
            }
        }
        let secrets = files.path().join("data/shared-secrets");
        let variables = [
            ("MILLRACE_GROUPS", (GROUPS - 1).to_string()),
            ("MILLRACE_PUSH_ALLOW", "127.0.0.1/32".to_owned()),
            ("MILLRACE_SHARED_SECRETS", secrets.display().to_string()),
        ];
        let variables = variables.map(|(name, value)| (name.to_owned(), value));
        let setting = Setting {
            binary: Some(released_binary()),
            environment: (1..=3).map(|node| (node, variables.to_vec())).collect(),
            ..Setting::default()
        };
        let cluster = Cluster::start_on(3, setting);
        let session = Session::new(&cluster.url(1), &files.path().join("components"));
        let trial = CrashRun::begin(name, cluster, seed());
        // Expiring keys write log entries, but the nodes must be idle for the final audit.
        let config = json!({"deduplication_seconds": 86_400});
        let client = Client::new(&trial.cluster.url(1));
        client.put("/v1/topics/crash", &config).expect(200);
        trial.goes_on(DELIVERIES);
        let mut upgrade = Self {
            trial,
            session,
            canary: has_format_6().then(|| Canary::open(&client)),
            _files: files,
        };
        if is_lenient() {
            upgrade.run_script(1, "lenient.txt");
        }
        upgrade
    }

    fn store_data(&mut self, node: u64) {
        self.run_script(node, "populate.txt");
        if has_format_3() {
            self.run_script(node, "on-hold/populate.txt");
        }
        if has_format_5() {
            self.run_script(node, "projects/populate.txt");
            self.run_script(node, "projects/staged.txt");
        }
        if has_format_6() {
            self.run_script(node, "changes/populate.txt");
        }
    }

    fn use_stored_data(&mut self, node: u64) {
        self.run_script(node, "used.txt");
        if has_format_3() {
            self.run_script(node, "on-hold/used.txt");
        }
        if has_format_5() {
            self.run_script(node, "projects/used.txt");
        }
        if has_format_6() {
            self.run_script(node, "changes/used.txt");
        }
        if is_lenient() {
            self.run_script(node, "lenient-used.txt");
        }
    }

    /// Checks the history and the disks. An explicitly chosen leader keeps its groups meanwhile.
    fn end(self) {
        self.lead(1);
        self.trial.end();
    }

    fn restart(&mut self, node: u64, version: Version) {
        let broker = self.trial.cluster.node(node);
        assert!(broker.stop().success(), "{}", broker.log());
        self.start(node, version);
    }

    fn start(&mut self, node: u64, version: Version) {
        let broker = self.trial.cluster.node(node);
        broker.use_binary(match version {
            Version::Released => released_binary(),
            Version::Held | Version::New => millrace(),
        });
        let format = match version {
            Version::Released | Version::Held => released_format(),
            Version::New => next_format(),
        };
        broker.set("MILLRACE_FORMAT_VERSION_MAX", &format.to_string());
        broker.restart();
        let served = self.trial.heals();
        println!("node {node} is {version:?}; all serve after {served:.2?}");
        self.carry_load();
    }

    /// Lets the load go on for a while, and checks the open change.
    fn carry_load(&mut self) {
        self.trial.goes_on(DELIVERIES);
        if let Some(canary) = &mut self.canary {
            canary.check(&self.trial.cluster.urls());
        }
    }

    /// Makes a node the leader of all groups, and lets it carry the load for a while.
    fn lead(&self, node: u64) {
        self.trial.cluster.wait("one node to lead", |cluster| {
            let _ = cluster.command(node, &["transfer", &node.to_string()]);
            let leads = |group| cluster.leader(group) == Some(node);
            (0..GROUPS).all(leads).then_some(())
        });
        self.trial.goes_on(DELIVERIES);
    }

    fn run_script(&mut self, node: u64, name: &str) {
        let path = Path::new("tests/release/scripts").join(name);
        let script = std::fs::read_to_string(repository().join(path)).unwrap();
        self.session.url = self.trial.cluster.url(node);
        self.session.run(&script);
    }

    /// Lets a node miss so much that it needs a snapshot of every group, and then lead from it.
    fn send_snapshot_to(&mut self, node: u64) {
        self.trial.cluster.node(node).kill();
        let others = self.trial.others(&[node]);
        self.lead(others[0]);
        let client = Client::new(&self.trial.cluster.url(others[0]));
        for group in 1..GROUPS {
            let (queue, config) = (
                format!("bulk-{group}"),
                json!({"max_entries": 1, "overflow": "drop_oldest"}),
            );
            client
                .put(&format!("/v1/queues/{queue}"), &config)
                .expect(201);
            let request = json!({"queue": queue, "group": group});
            self.trial.cluster.wait("a move", |_| {
                (client.post("/v1/cluster/move", &request).status == 200).then_some(())
            });
        }
        for event in 0..BULK_EVENTS {
            let path = format!("/v1/queues/bulk-{}/messages", 1 + event % (GROUPS - 1));
            self.trial.cluster.wait("a bulk event", |_| {
                let response = client.send("POST", &path, &[("content-type", "text/plain")], &BULK);
                (response.status == 200).then_some(())
            });
        }
        for other in others {
            self.wait_for_snapshots(other, "built");
        }
        self.trial.cluster.node(node).restart();
        self.wait_for_snapshots(node, "installed");
        self.lead(node);
    }

    /// Waits until a node has `built` or `installed` a snapshot of each group.
    fn wait_for_snapshots(&self, node: u64, verb: &str) {
        let client = Client::new(&self.trial.cluster.url(node));
        let family = format!("millrace_group_snapshots_{verb}_total{{");
        self.trial
            .cluster
            .wait(&format!("snapshots {verb} on node {node}"), |_| {
                let metrics = client.get("/metrics").with(200).text();
                let counted = metrics
                    .lines()
                    .filter(|it| it.starts_with(&family) && !it.ends_with(" 0"));
                (counted.count() as u64 == GROUPS).then_some(())
            });
    }

    fn status(&self, node: u64) -> Value {
        let client = Client::new(&self.trial.cluster.url(node));
        client.get("/v1/cluster").with(200).json()
    }

    /// In a long run, the scripts' idle queues come before this finding.
    fn assert_named_as_old(&self, node: u64) {
        let name = format!("node {node} ");
        self.trial.cluster.wait("the finding", |cluster| {
            let doctor = cli("doctor --output json").server(&cluster.url(1)).run();
            let doctor: Value = serde_json::from_str(&doctor.stdout).ok()?;
            let mut all = doctor["findings"].as_array()?.iter();
            let found = all.find(|it| it["code"] == "versions_differ")?;
            found["text"].as_str()?.contains(&name).then_some(())
        });
    }

    fn assert_gate_closed(&self) {
        std::thread::sleep(GATE_DELAY);
        for node in 1..=3 {
            assert_eq!(
                self.status(node)["format_version"],
                json!(released_format()),
                "node {node}"
            );
        }
    }

    /// The release does not start on a raised data directory, and the new broker still does.
    fn assert_release_refused(&mut self, node: u64) {
        let broker = self.trial.cluster.node(node);
        assert!(broker.stop().success(), "{}", broker.log());
        broker.use_binary(released_binary());
        broker.set(
            "MILLRACE_FORMAT_VERSION_MAX",
            &released_format().to_string(),
        );
        assert!(!broker.try_restart().expect_err("refused").success());
        assert!(
            broker.log().contains("start the newer broker"),
            "{}",
            broker.log()
        );
        self.start(node, Version::New);
    }
}

/// The folder of the release's fixtures.
fn release() -> PathBuf {
    let version = std::env::var("RELEASE_VERSION").expect("set by tests/run");
    repository().join("tests/release").join(version)
}

fn released_format() -> u64 {
    let manifest = std::fs::read(release().join("manifest.json")).unwrap();
    let manifest: Value = serde_json::from_slice(&manifest).unwrap();
    manifest["format_version"].as_u64().unwrap()
}

/// The newest format. While the release has that, the rehearsal format stands for the next.
fn next_format() -> u64 {
    let newest = u64::from(FormatVersion::MAX.0);
    match newest > released_format() {
        true => newest,
        false => FormatVersion::REHEARSAL.0.into(),
    }
}

/// Whether the release can run the scripts in `on-hold`.
fn has_format_3() -> bool {
    released_format() >= 3
}

/// Whether the release can run the scripts in `projects`.
fn has_format_5() -> bool {
    released_format() >= 5
}

/// Whether the release has changes, and can run the scripts in `changes`.
fn has_format_6() -> bool {
    released_format() >= 6
}

/// Whether the release accepts the configuration in `lenient.txt`.
fn is_lenient() -> bool {
    release().ends_with("0.1.0")
}

fn released_binary() -> PathBuf {
    let path = std::env::var_os("RELEASED_BIN");
    path.expect("RELEASED_BIN is what tests/release/binary prints")
        .into()
}
