//! A cluster with mutual TLS rejects peers that have no certificate, or an invalid one.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, SystemTime};

use millrace_cluster::{Cluster, ClusterOptions};
use millrace_model::ReplicatedLog as _;
use millrace_transport::Encryption;
use millrace_trust::{Authority, PeerFiles, PeerTls, new_key};
use tempfile::TempDir;

use super::guard;

/// The timeout of each step. It is generous, because the machine may be busy.
const TIMEOUT: Duration = Duration::from_secs(40);

/// What was logged.
static LOG: Mutex<Vec<u8>> = Mutex::new(Vec::new());

struct Log;

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        LOG.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Signs the certificates of nodes into files of its own.
struct Signer {
    dir: TempDir,
    authority: Authority,
}

impl Signer {
    fn new() -> Self {
        let (dir, key) = (TempDir::new().unwrap(), new_key().unwrap());
        let file = dir.path().join("ca.pem");
        std::fs::write(&file, Authority::certificate(&key, in_an_hour()).unwrap()).unwrap();
        let authority = Authority::load(&file, &key).unwrap();
        Self { dir, authority }
    }

    /// Writes a node's files, with a certificate that is valid until `until`.
    fn sign(&self, node: u64, until: SystemTime) -> PeerFiles {
        let key = new_key().unwrap();
        let certificate = self.authority.certify(node, &[], &key, until).unwrap();
        let file = |name: &str, text: &str| {
            let file = self.dir.path().join(format!("{node}-{name}"));
            std::fs::write(&file, text).unwrap();
            file
        };
        PeerFiles {
            certificate: file("certificate", &certificate),
            key: file("key", &key),
            authority: self.dir.path().join("ca.pem"),
        }
    }
}

fn in_an_hour() -> SystemTime {
    SystemTime::now() + Duration::from_secs(3_600)
}

fn encrypted(node: u64, files: PeerFiles) -> Encryption {
    Encryption {
        guard: Some(guard(Arc::new(PeerTls::load(node, files).unwrap()))),
        allow_plaintext: false,
    }
}

/// Returns an address that no other process uses.
fn address(host: u64) -> String {
    let process = std::process::id();
    let (high, low) = (1 + process / 250 % 120, process % 250);
    format!("127.{high}.{low}.{host}:7600")
}

/// Starts a node at the address of `host`, with `others` as its peers.
async fn start(host: u64, node: u64, others: &[u64], encryption: Encryption) -> (TempDir, Cluster) {
    let dir = TempDir::new().unwrap();
    let mut options = ClusterOptions::new(dir.path(), node);
    options.members = others.iter().map(|it| (*it, address(*it))).collect();
    options.members.insert(node, address(host));
    options.peer_listen = address(host).parse().unwrap();
    options.encryption = encryption;
    options.log.segment_bytes = 1 << 20;
    let cluster = Cluster::start(options).await.unwrap();
    (dir, cluster)
}

async fn wait(what: &str, holds: impl Fn() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < TIMEOUT, "waited for {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

fn log() -> String {
    String::from_utf8_lossy(&LOG.lock().unwrap()).into_owned()
}

/// Starts a node that must be rejected, and checks that both sides report the reason.
async fn stays_out(host: u64, node: u64, encryption: Encryption, learns: &str, logged: &str) {
    let (_dir, stranger) = start(host, node, &[1], encryption).await;
    let reasons = || stranger.status().reasons.join("; ");
    wait(learns, || reasons().contains(learns)).await;
    let line = format!("rejected a peer: {logged}");
    wait(&line, || log().contains(&line)).await;
    let groups = stranger.status().groups;
    assert!(groups.iter().all(|group| group.term == 0), "{groups:?}");
    stranger.stop().await.unwrap();
}

async fn strangers_stay_out(signer: &Signer) {
    let other_signer = Signer::new();
    let foreign = PeerFiles {
        authority: signer.dir.path().join("ca.pem"),
        ..other_signer.sign(4, in_an_hour())
    };
    let said = "its certificate was not issued by this node's CA";
    stays_out(4, 4, encrypted(4, foreign), "does not trust", said).await;

    let expired = signer.sign(5, SystemTime::now() - Duration::from_secs(60));
    let said = "its certificate has expired";
    stays_out(5, 5, encrypted(5, expired), "has expired", said).await;

    let of_another = signer.sign(2, in_an_hour());
    let said = "node 3 presented the certificate of node 2";
    stays_out(6, 3, encrypted(2, of_another), said, said).await;

    let said = "it does not use encryption";
    stays_out(7, 7, Encryption::default(), "only encrypted", said).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_with_certificates_admit_no_other_peer_and_survive_their_leader() {
    tracing_subscriber::fmt()
        .with_ansi(false)
        .with_writer(|| Log)
        .init();
    let signer = Signer::new();
    let mut nodes = BTreeMap::new();
    for node in 1..=3 {
        let encryption = encrypted(node, signer.sign(node, in_an_hour()));
        nodes.insert(node, start(node, node, &[1, 2, 3], encryption).await);
    }
    let leader = |nodes: &BTreeMap<u64, (TempDir, Cluster)>| {
        let (_, any) = nodes.values().next().unwrap();
        any.status().groups[0]
            .leader
            .filter(|leader| nodes.contains_key(leader))
    };
    wait("a leader", || leader(&nodes).is_some()).await;
    strangers_stay_out(&signer).await;
    // During an election, any node will do.
    let (_dir, first) = nodes.remove(&leader(&nodes).unwrap_or(1)).unwrap();
    first.stop().await.unwrap();
    wait("another leader", || leader(&nodes).is_some()).await;
    for (_, node) in nodes.values() {
        let began = Instant::now();
        while let Err(unavailable) = node.fresh().await {
            assert!(began.elapsed() < TIMEOUT, "{unavailable}");
        }
    }
    for (_, node) in nodes.values() {
        node.stop().await.unwrap();
    }
    let (node, (dir, last)) = nodes.pop_first().unwrap();
    drop(last);
    wants_encryption_without_a_list(dir.path(), node).await;
}

/// A member infers from its data directory that peers will connect.
async fn wants_encryption_without_a_list(dir: &Path, node: u64) {
    let mut options = ClusterOptions::new(dir, node);
    options.peer_listen = "0.0.0.0:0".parse().unwrap();
    let Err(fault) = Cluster::start(options).await else {
        panic!("it listens, and encrypts nothing");
    };
    assert!(fault.to_string().contains("--peer-cert"), "{fault}");
}
