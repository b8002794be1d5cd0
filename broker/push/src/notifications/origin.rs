//! The cluster that a notification comes from. Several clusters can share an endpoint.

use millrace_model::config::link::ClusterTag;
use millrace_model::observe::alarm::AlarmLogEntry;

/// The sending cluster, at the time of sending.
#[derive(Debug, Default)]
pub(super) struct Origin {
    /// A restore creates a new id. `None` before the cluster has formed.
    pub(super) id: Option<ClusterTag>,
    /// The setting `cluster_name`.
    pub(super) name: Option<String>,
    pub(super) is_held: bool,
}

impl Origin {
    /// The id of a record's notification. A heartbeat or emergency of another cluster can have the
    /// same record id, and receivers would drop it as a duplicate.
    pub(super) fn notification_id(&self, record: &AlarmLogEntry) -> String {
        match self.id {
            Some(cluster) if record.notifications.is_empty() => {
                format!("{}_{cluster}", record.id())
            }
            _ => record.id(),
        }
    }

    /// What precedes a headline, such as `[prod, on hold] `.
    pub(super) fn prefix(&self) -> String {
        match (&self.name, self.is_held) {
            (Some(name), true) => format!("[{name}, on hold] "),
            (Some(name), false) => format!("[{name}] "),
            (None, true) => "[on hold] ".to_owned(),
            (None, false) => String::new(),
        }
    }

    /// The last line of a text.
    pub(super) fn footer(&self) -> Option<String> {
        self.id.map(|cluster| format!("Sent by cluster {cluster}."))
    }
}
