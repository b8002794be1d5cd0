//! `millrace cluster replace`: a node that has lost its data gets everything again.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use clap::Args;

use super::{join, show, take_in};
use crate::client::address::member;
use crate::client::response::{Cluster, decode};
use crate::client::{Client, Endpoint};
use crate::failure::{self, Usage, code};

/// The pause between two tries to remove or add the node.
const TRY_EVERY: Duration = Duration::from_secs(1);

/// How long to wait for another leader: the node that is gone may have been the last one.
const ELECTION: Duration = Duration::from_secs(10);

/// The entries of a data directory that are deleted; the broker makes them anew. Keys, tokens and
/// other files stay. `identity` is deleted last: until then it names the node that owns the rest,
/// and keeps a broker from starting on a half-emptied directory.
const OWN: [&str; 5] = ["log", "tables", "compiled", "history", "identity"];

#[derive(Debug, Args)]
pub(crate) struct ReplaceArgs {
    /// Number and peer address of the node
    #[arg(value_name = "N=HOST:PORT", value_parser = member)]
    member: (u64, String),
    /// Data directory of the node, if it is on this machine and not yet empty
    ///
    /// The broker's files in it are deleted after the node is removed from the cluster. The broker
    /// must be stopped.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Maximum time to wait for the node to start and catch up, in seconds
    #[arg(long, value_name = "S", default_value_t = 3_600)]
    wait: u64,
}

/// Removes a node, empties its data directory, and adds the node again.
pub(super) async fn run(client: &mut Client, args: ReplaceArgs) -> Result<()> {
    let ReplaceArgs { member, data, wait } = args;
    let node = member.0;
    let deadline = Instant::now() + Duration::from_secs(wait);
    let held = data.as_deref().map(|data| lock(data, node)).transpose()?;
    remove(client, node).await?;
    failure::note(&format!("node {node} was removed from the cluster"));
    if let Some(data) = data {
        empty(&data)?;
        failure::note(&format!("{} is empty", data.display()));
    }
    drop(held);
    add(client, &member, deadline).await?;
    failure::note(&format!("node {node} is catching up"));
    join(client, node, deadline).await
}

/// Removes the node; one that was removed before is fine.
async fn remove(client: &mut Client, node: u64) -> Result<()> {
    let began = Instant::now();
    let node = node.to_string();
    loop {
        let endpoint = Endpoint::of(["v1", "cluster", "members", &node]);
        let Err(error) = client.delete(endpoint).await else {
            return Ok(());
        };
        match code(&error) {
            "node_not_found" => return Ok(()),
            "no_quorum" if began.elapsed() < ELECTION => tokio::time::sleep(TRY_EVERY).await,
            _ => return Err(error),
        }
    }
}

/// Adds the node as soon as it runs, and the others have heard that it was removed.
async fn add(client: &mut Client, member: &(u64, String), deadline: Instant) -> Result<()> {
    let mut is_told = false;
    loop {
        let Err(error) = take_in(client, member).await else {
            return Ok(());
        };
        // A node that starts with --join adds itself.
        if is_told && code(&error) == "cluster_conflict" && is_member(client, member.0).await? {
            return Ok(());
        }
        let waits = code(&error) == "node_unreachable" || failure::may_pass(&error);
        if !waits || Instant::now() >= deadline {
            return Err(error);
        }
        if !is_told {
            failure::note(&format!("start the broker of node {} now", member.0));
            is_told = true;
        }
        tokio::time::sleep(TRY_EVERY).await;
    }
}

async fn is_member(client: &mut Client, node: u64) -> Result<bool> {
    let cluster: Cluster = decode(&show(client).await?)?;
    Ok(cluster.nodes.iter().any(|it| it.node == node))
}

/// Keeps a broker from starting on the directory; `None` when there is no log.
///
/// # Errors
/// A broker runs on it, or it is that of another node, or of no broker at all.
fn lock(data: &Path, node: u64) -> Result<Option<File>> {
    let name = data.display();
    // Other folders, such as `/var`, have a `log` as well: these files are in a broker's folder
    // only.
    let is_brokers = ["identity", "log/lock"].map(|it| data.join(it).exists());
    if !is_brokers.contains(&true) && OWN.iter().any(|it| data.join(it).exists()) {
        let reason = format!("{name} is not a broker's data directory");
        return Err(Usage::new(reason).into());
    }
    let identity = fs::read_to_string(data.join("identity")).unwrap_or_default();
    let identity = identity.lines().next().unwrap_or_default();
    // An unreadable identity is no obstacle: the directory may be damaged.
    let owner = serde_json::from_str::<serde_json::Value>(identity).ok();
    let owner = owner.and_then(|identity| identity["node"].as_u64());
    if let Some(owner) = owner.filter(|owner| *owner != node) {
        return Err(Usage::new(format!("{name} holds the data of node {owner}")).into());
    }
    let file = match File::options().write(true).open(data.join("log/lock")) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        opened => opened.with_context(|| format!("cannot use {name}"))?,
    };
    if file.try_lock().is_err() {
        bail!("a broker is running on {name}: stop it first");
    }
    Ok(Some(file))
}

fn empty(data: &Path) -> Result<()> {
    for name in OWN {
        let path = data.join(name);
        let removed = match path.is_dir() {
            true => fs::remove_dir_all(&path),
            false => fs::remove_file(&path),
        };
        match removed {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            removed => removed.with_context(|| format!("cannot delete {}", path.display()))?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_broker_keeps_is_deleted_and_only_of_this_node() {
        let data = tempfile::tempdir().expect("a folder");
        let path = data.path();
        fs::create_dir_all(path.join("log")).expect("made");
        for file in ["log/lock", "token"] {
            fs::write(path.join(file), "x").expect("written");
        }
        fs::write(path.join("identity"), "{\"node\":3}\nsum\n").expect("written");
        assert!(lock(path, 2).is_err(), "the data of another node");
        let held = lock(path, 3).expect("nobody uses it");
        let running = lock(path, 3).expect_err("somebody does");
        assert!(running.to_string().contains("stop it first"), "{running}");
        drop(held);
        empty(path).expect("empty");
        let left: Vec<_> = fs::read_dir(path).expect("there").flatten().collect();
        assert_eq!(left.len(), 1, "{left:?}");
        empty(path).expect("again");
        assert!(lock(path, 3).expect("empty by now").is_none());
    }

    #[test]
    fn a_directory_that_is_no_brokers_is_left_alone() {
        let data = tempfile::tempdir().expect("a folder");
        fs::create_dir_all(data.path().join("log/nginx")).expect("made");
        let foreign = lock(data.path(), 3).expect_err("it is not ours");
        assert!(
            foreign
                .to_string()
                .contains("not a broker's data directory"),
            "{foreign}"
        );
    }
}
