//! What to do when the data directory is damaged.

use anyhow::anyhow;
use millrace_model::Fault;

use crate::config::Config;

/// Returns the error for a fault at startup. It includes recovery commands if data is lost.
pub(super) fn at_start(config: &Config, fault: &Fault) -> anyhow::Error {
    let data = config.data.display();
    let reason = format!("cannot start on the data directory {data}: {fault}");
    if !fault.is_damage() {
        return anyhow!(reason);
    }
    let remedies = remedies(config);
    anyhow!("{reason}\n  `millrace check {data}` lists all damaged data.\n{remedies}")
}

/// Why a running broker had to stop. Only known damage gets the commands that replace data.
pub(super) fn while_running(config: &Config, fault: &Fault) -> anyhow::Error {
    let data = config.data.display();
    if fault.is_disk_full() {
        return anyhow!(
            "{fault}
  Nothing is lost: free space on the disk of {data}, and restart the broker."
        );
    }
    if !fault.is_damage() {
        return anyhow!(
            "{fault}
  Remove the cause, such as a failing disk or a low limit of open files, and restart the broker.
  If it fails again, run `millrace check {data}`, and see \"Troubleshooting\" in the manual."
        );
    }

    let remedies = remedies(config);
    anyhow!("{fault}\n  `millrace check {data}` lists all damaged data.\n{remedies}")
}

/// Describes the two ways to recover the data.
fn remedies(config: &Config) -> String {
    let data = config.data.display();
    let node = config.node;
    let address = config.cluster.addresses().get(&node);
    let address = address.map_or("HOST:PORT", String::as_str);
    format!(
        "  If a majority of the cluster is running without this node, rebuild it from the others:
    millrace cluster replace {node}={address} --data {data} --server URL-OF-ANOTHER-NODE
  Otherwise, keep all data directories, and create a new cluster from an earlier backup or from
  them. Name each with --data; --salvage drops only what cannot be read:
    millrace backup --data {data} --salvage --to BACKUP
    millrace restore BACKUP --data NEW-DIRECTORY"
    )
}
