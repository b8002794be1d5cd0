//! The advice for nodes whose data does not fit the cluster's. `/readyz` and the doctor share it.

use super::{Condition, Health};
use crate::{Advice, CliCommand};

/// A replica with one of these conditions acknowledges no change of its group's members.
const ABSENT: [Condition; 4] = [
    Condition::Silent,
    Condition::RolledBack,
    Condition::Conflict,
    Condition::Halted,
];

const REPLACE: &str = "run {} on its machine, with its data directory as DIR and another node as \
                       the server";

const SAVE: &str = "Stop it, and save its data with `millrace backup --data DIR --to OUT`";

const SEE_MANUAL: &str = "\"Replicas that differ\" under \"Disaster recovery\" in the manual";

impl Health {
    /// Whether each group has a working majority without `node`, which its replacement needs.
    #[must_use]
    pub fn can_replace(&self, node: u64) -> bool {
        self.groups.iter().all(|(id, group)| {
            let working = group.voters.iter().filter(|voter| {
                let replica = self.replica(*id, **voter);
                **voter != node && !ABSENT.iter().any(|condition| replica.has(*condition))
            });
            working.count() * 2 > group.voters.len()
        })
    }

    /// What to do about a node with an older copy of its data, or with a replica that differs.
    /// `None` for other conditions. `address` is the node's peer address.
    #[must_use]
    pub fn remedy(&self, node: u64, address: &str, condition: Condition) -> Option<Advice> {
        let replace = CliCommand::new(&format!("cluster replace {node}={address}"));
        let replace = [replace.options("--data DIR")];
        let can_replace = self.can_replace(node);

        Some(match condition {
            Condition::RolledBack if can_replace => {
                let text = format!(
                    "It has forgotten entries and votes. Stop it, and {REPLACE}. To put all nodes \
                     back to snapshots instead, stop all of them before you restore any."
                );
                Advice::new(&text, replace)
            }
            Condition::RolledBack => {
                "It cannot be replaced now, because the other nodes have no majority. If you are \
                 putting all nodes back to snapshots of one moment, stop all nodes, restore every \
                 snapshot again, and only then start them. Otherwise start any missing nodes, or \
                 keep all data directories and follow \"Lost majority\" under \"Disaster \
                 recovery\" in the manual."
                    .into()
            }
            Condition::Conflict | Condition::Outvoted if can_replace => {
                let text = format!(
                    "It may have the only copy of some events. {SAVE}. Then {REPLACE}. To read \
                     the saved events, see {SEE_MANUAL}."
                );
                Advice::new(&text, replace)
            }
            Condition::Conflict | Condition::Outvoted => format!(
                "It may have the only copy of some events, and cannot be replaced now, because \
                 the other nodes have no majority. Start any missing nodes. If all are running, \
                 keep all data directories and follow {SEE_MANUAL}."
            )
            .into(),
            Condition::Disputed => format!(
                "Any of them may be the right one. Start any missing nodes, so that they are \
                 compared too. If all are running, keep all data directories and follow \
                 {SEE_MANUAL}."
            )
            .into(),
            _ => return None,
        })
    }
}
