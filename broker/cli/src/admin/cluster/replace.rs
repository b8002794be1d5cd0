//! `millrace cluster replace`: rebuilds a node that has lost its data.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use clap::Args;
use serde::Deserialize;

use super::{add_member, fetch, wait_until_voter};
use crate::client::address::{Member, member};
use crate::client::response::{Cluster, decode};
use crate::client::{Client, Endpoint};
use crate::failure::{self, Usage, code};

/// The pause between attempts to remove or add the node.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The pause between two notes on what the command waits for.
const REMINDER_INTERVAL: Duration = Duration::from_secs(15);

/// The longest wait for an election, since the lost node may have been the leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// The entries of a data directory that are deleted, and that the broker recreates. Keys, tokens
/// and other files are kept. `identity` is deleted last, because it names the node that owns the
/// rest, and keeps a broker from starting on a half-emptied directory.
const BROKER_ENTRIES: [&str; 5] = ["log", "tables", "compiled", "history", "identity"];

#[derive(Debug, Args)]
pub(crate) struct ReplaceArgs {
    /// Number and peer address of the node
    #[arg(value_name = "N=HOST:PORT", value_parser = member)]
    member: Member,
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
    let node = member.node;
    let deadline = Instant::now() + Duration::from_secs(wait);
    let guard = data.as_deref().map(|data| lock(data, node)).transpose()?;
    remove(client, node).await?;
    failure::note(&format!("node {node} was removed from the cluster"));
    if let Some(data) = data {
        clear(&data)?;
        failure::note(&format!("{} is empty", data.display()));
    }
    drop(guard);
    add(client, &member, deadline).await?;
    failure::note(&format!("node {node} is catching up"));
    wait_until_voter(client, node, deadline).await
}

/// Removes the node, unless it was already removed.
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
            "no_quorum" if began.elapsed() < ELECTION_TIMEOUT => {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            _ => return Err(error),
        }
    }
}

/// Adds the node, and retries until it runs and the others have learned of its removal.
async fn add(client: &mut Client, member: &Member, deadline: Instant) -> Result<()> {
    let mut noted_at: Option<Instant> = None;
    loop {
        let Err(error) = add_member(client, member).await else {
            return Ok(());
        };
        // A node that starts with --join adds itself.
        if noted_at.is_some()
            && code(&error) == "cluster_conflict"
            && is_member(client, member.node).await?
        {
            return Ok(());
        }
        let should_retry = code(&error) == "node_unreachable" || failure::is_transient(&error);
        if !should_retry || Instant::now() >= deadline {
            return Err(error);
        }
        if noted_at.is_none() {
            failure::note(&format!("start the broker of node {} now", member.node));
            noted_at = Some(Instant::now());
        } else if noted_at.is_some_and(|at| at.elapsed() >= REMINDER_INTERVAL) {
            failure::note(&reminder(member.node, &error, deadline));
            noted_at = Some(Instant::now());
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Says why the node could not be added yet.
fn reminder(node: u64, error: &anyhow::Error, deadline: Instant) -> String {
    let seconds = deadline.saturating_duration_since(Instant::now()).as_secs();
    let reason = error.to_string();
    let reason = reason.lines().next().unwrap_or_default();
    format!(
        "waiting up to {seconds} s more for node {node}: {reason}\n\
         If its broker has exited, its log says why. Start it again; this command goes on."
    )
}

async fn is_member(client: &mut Client, node: u64) -> Result<bool> {
    let cluster: Cluster = decode(&fetch(client).await?)?;
    Ok(cluster.nodes.iter().any(|member| member.node == node))
}

/// The first line of the file `identity`.
#[derive(Deserialize)]
struct Identity {
    node: u64,
}

/// Locks the directory, so that no broker can start on it. Returns `None` if it has no log.
///
/// # Errors
/// When a broker runs on the directory, or it belongs to another node or to no broker.
fn lock(data: &Path, node: u64) -> Result<Option<File>> {
    let name = data.display();
    // Other directories, such as `/var`, have a `log` too, but only a broker's has these files.
    let exists = |entry: &&str| data.join(entry).exists();
    let is_data_directory = ["identity", "log/lock"].iter().any(exists);
    if !is_data_directory && BROKER_ENTRIES.iter().any(exists) {
        let reason = format!("{name} is not a broker's data directory");
        return Err(Usage::new(reason).into());
    }
    let identity = fs::read_to_string(data.join("identity")).unwrap_or_default();
    let identity = identity.lines().next().unwrap_or_default();
    // An unreadable identity is accepted, because the directory may be damaged.
    if let Ok(Identity { node: owner }) = serde_json::from_str(identity)
        && owner != node
    {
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

fn clear(data: &Path) -> Result<()> {
    for name in BROKER_ENTRIES {
        let path = data.join(name);
        let removed = if path.is_dir() {
            fs::remove_dir_all(&path)
        } else {
            fs::remove_file(&path)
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
    fn only_the_brokers_files_of_this_node_are_deleted() {
        let data = tempfile::tempdir().expect("a folder");
        let path = data.path();
        fs::create_dir_all(path.join("log")).expect("made");
        for file in ["log/lock", "token"] {
            fs::write(path.join(file), "x").expect("written");
        }
        fs::write(path.join("identity"), "{\"node\":3}\nsum\n").expect("written");
        assert!(lock(path, 2).is_err(), "the data of another node");
        let guard = lock(path, 3).expect("not locked yet");
        let running = lock(path, 3).expect_err("already locked");
        assert!(running.to_string().contains("stop it first"), "{running}");
        drop(guard);
        clear(path).expect("empty");
        let left: Vec<_> = fs::read_dir(path).expect("there").flatten().collect();
        assert_eq!(left.len(), 1, "{left:?}");
        clear(path).expect("again");
        assert!(lock(path, 3).expect("empty by now").is_none());
    }

    #[test]
    fn a_directory_that_is_no_brokers_is_left_alone() {
        let data = tempfile::tempdir().expect("a folder");
        fs::create_dir_all(data.path().join("log/nginx")).expect("made");
        let error = lock(data.path(), 3)
            .expect_err("it is not ours")
            .to_string();
        assert!(error.contains("not a broker's data directory"), "{error}");
    }
}
