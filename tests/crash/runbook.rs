//! Runs the commands of the recovery runbook as printed. Only the hosts are replaced.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::Duration;

use millrace_tests::{Client, Cluster, Wait, eventually, millrace, repository};
use tempfile::TempDir;

const HOSTS: [&str; 4] = ["one", "two", "three", "four"];
const THREE_COPIES: &str = "at least 3 copies";

pub(crate) struct Runbook {
    folder: TempDir,
    addresses: BTreeMap<String, String>,
    brokers: Vec<Child>,
}

impl Runbook {
    /// A runbook whose hosts are all unused.
    pub(crate) fn new() -> Self {
        let network = format!("127.{}.{}", fastrand::u8(1..250), fastrand::u8(1..250));
        let addresses = HOSTS
            .iter()
            .zip(201..)
            .flat_map(|(host, number)| {
                [0, 1].map(|port| {
                    (
                        format!("{host}:744{port}"),
                        format!("{network}.{number}:1744{port}"),
                    )
                })
            })
            .collect();
        Self {
            folder: TempDir::new().unwrap(),
            addresses,
            brokers: Vec::new(),
        }
    }

    /// A runbook whose first hosts are the nodes of `cluster`.
    pub(crate) fn on(cluster: &Cluster) -> Self {
        let mut book = Self::new();
        for (host, node) in HOSTS.iter().zip(cluster.numbers()) {
            book.addresses.insert(
                format!("{host}:7440"),
                cluster.url(node).replace("http://", ""),
            );
            book.addresses.insert(
                format!("{host}:7441"),
                cluster.member(node).split_once('=').unwrap().1.to_owned(),
            );
        }
        book
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub(crate) fn client(&self, host: &str) -> Client {
        Client::retrying(&format!(
            "http://{}",
            self.addresses[&format!("{host}:7440")]
        ))
    }

    /// Runs a section, and returns the output of its commands.
    pub(crate) fn follow(&mut self, heading: &str) -> String {
        let page =
            fs::read_to_string(repository().join("broker/docs/operate/recovery.md")).unwrap();
        let section = page
            .split("\n## ")
            .find(|it| it.starts_with(heading))
            .unwrap();
        let mut printed = String::new();
        for line in section
            .lines()
            .filter_map(|it| it.trim().strip_prefix("$ millrace "))
        {
            let line = self
                .addresses
                .iter()
                .fold(line.to_owned(), |line, (name, address)| {
                    line.replace(name, address)
                });
            let mut command = millrace_tests::command("sh");
            command
                .args(["-c", &format!("exec \"$0\" {line}")])
                .arg(millrace())
                .current_dir(&self.folder);
            if let Some((_, rest)) = line.split_once("--listen ") {
                command.envs(self.usual_settings(&line));
                self.serve(command, rest.split(' ').next().unwrap());
            } else {
                let mut run = || {
                    let output = command.output().unwrap();
                    let text = [output.stdout, output.stderr].concat();
                    let text = String::from_utf8_lossy(&text).into_owned();
                    assert!(output.status.success(), "{line}: {printed}{text}");
                    text
                };
                if line.starts_with("cluster plan") {
                    assert!(section.contains(THREE_COPIES));
                    let most = Duration::from_secs(120);
                    eventually(THREE_COPIES, most, || run().contains(THREE_COPIES));
                }
                let text = run();
                printed += &text;
            }
        }
        println!("{printed}");
        printed
    }

    /// The settings file that a node of the lost cluster has, with its number and all members.
    fn usual_settings(&self, line: &str) -> Option<(&'static str, PathBuf)> {
        let node = (1..=3).find(|it| line.contains(&format!("--data node-{it} ")))?;
        let members = HOSTS[..3].iter().zip(1..).map(|(host, number)| {
            let address = &self.addresses[&format!("{host}:7441")];
            format!("{number}={address}")
        });
        let members = members.collect::<Vec<_>>().join(",");
        let file = self.path(&format!("{node}.toml"));
        fs::write(&file, format!("node = {node}\ncluster = \"{members}\"\n")).unwrap();
        Some(("MILLRACE_CONFIG", file))
    }

    fn serve(&mut self, mut command: Command, address: &str) {
        let log = File::create(self.path(address)).unwrap();
        self.brokers.push(
            command
                .stdout(log.try_clone().unwrap())
                .stderr(log)
                .spawn()
                .unwrap(),
        );
        let client = Client::new(&format!("http://{address}"));
        let wait = Wait::at_most(Duration::from_secs(90)).every_ms(100);
        wait.value("a ready broker", || {
            let response = client.call("GET", "/readyz", &[], None);
            if response.is_ok_and(|it| it.status == 200) {
                return Ok(());
            }
            let log = fs::read_to_string(self.path(address)).unwrap();
            let end = self.brokers.last_mut().unwrap().try_wait().unwrap();
            assert!(end.is_none(), "{log}");
            Err(log)
        });
    }

    pub(crate) fn stop(&mut self) {
        for mut broker in self.brokers.drain(..) {
            let _ = broker.kill().and_then(|()| broker.wait());
        }
    }
}

impl Drop for Runbook {
    fn drop(&mut self) {
        self.stop();
    }
}
