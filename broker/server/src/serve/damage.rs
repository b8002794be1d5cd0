//! What to do when the data directory is damaged.

use anyhow::anyhow;
use millrace_model::Fault;

use crate::config::Config;

/// Why the broker cannot start on its data; with the commands that mend it, if something is lost.
pub(super) fn at_start(config: &Config, fault: &Fault) -> anyhow::Error {
    let data = config.data.display();
    let reason = format!("cannot start on the data directory {data}: {fault}");
    if !fault.is_damage() {
        return anyhow!(reason);
    }
    let remedies = remedies(config);
    anyhow!("{reason}\n  `millrace check {data}` lists all damaged data.\n{remedies}")
}

/// Why a running broker had to stop. openraft hands on only the text of a fault, so damage cannot
/// be told from a failed write here: `millrace check` tells.
pub(super) fn while_running(config: &Config, fault: &Fault) -> anyhow::Error {
    let data = config.data.display();
    if fault.is_disk_full() {
        return anyhow!(
            "{fault}
  Another program has taken the space that the broker had kept. Nothing is lost: free space on the
  disk of {data}, and restart the broker."
        );
    }
    let remedies = remedies(config);
    anyhow!(
        "{fault}
  Run `millrace check {data}`. If it finds no damage, check the disk and restart the broker.
  If the data is damaged, it must be replaced.
{remedies}"
    )
}

/// The two ways to get whole data again.
fn remedies(config: &Config) -> String {
    let data = config.data.display();
    let node = config.node;
    let address = config.cluster.addresses().get(&node);
    let address = address.map_or("HOST:PORT", String::as_str);
    format!(
        "  If other nodes of the cluster are running, rebuild this node from them:
    millrace cluster replace {node}={address} --data {data} --server URL-OF-ANOTHER-NODE
  Otherwise, keep all data directories, and create a new cluster from an earlier backup or from
  them. Name each with --data; --salvage drops only what cannot be read:
    millrace backup --data {data} --salvage --to BACKUP
    millrace restore BACKUP --data NEW-DIRECTORY"
    )
}
