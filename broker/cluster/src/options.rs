//! Raft and cluster options.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use millrace_model::observe::key_uses::KeyUses;
use millrace_model::observe::plugin_log::PluginLog;
use millrace_model::observe::push_status::PushStatus;
use millrace_model::observe::refusals::RecentRefusals;
use millrace_model::observe::report::{Expiry, Usage};
use millrace_model::ports::LocalPlugins;
use millrace_model::rollout::backtest::LocalBacktests;
use millrace_model::rollout::change::ChangeScores;
use millrace_model::rollout::score::Scores;
use millrace_model::{FormatVersion, Timestamp};
use millrace_transport::Encryption;

/// Raft and cluster options. The defaults are for production; tests use smaller logs.
#[derive(Clone, Debug)]
pub struct ClusterOptions {
    /// The directory that holds the log and the tables of this node.
    pub dir: PathBuf,
    /// This node's number, from 1.
    pub node: u64,
    /// The initial members with their peer addresses, `HOST:PORT`; empty for a single node. Applies
    /// at the first start; later the committed membership takes precedence.
    pub members: BTreeMap<u64, String>,
    /// The peer address of a member through which a new node joins, after [`crate::enrol`].
    /// `members` then has this node alone.
    pub join: Option<String>,
    /// The secrets that a joining node must share with the member that it contacts.
    pub credentials: Option<Arc<dyn JoinCredentials>>,
    /// The settings that a joining node must have in common with that member.
    pub shared_settings: Option<Arc<dyn SharedSettings>>,
    /// Whether this node puts the cluster on hold when it starts.
    pub hold: bool,
    /// The failure domain of this node.
    pub zone: Option<String>,
    /// The listen address for peers. A single node without `members` does not listen.
    pub peer_listen: SocketAddr,
    /// Encryption between nodes. Without it, a node listens on loopback only, unless plaintext is
    /// explicitly allowed.
    pub encryption: Encryption,
    /// How many data groups the cluster is created with; 1 when none is given, and at most
    /// [`millrace_model::limit::DATA_GROUPS_MAX`]. The layout can add more.
    pub data_groups: Option<u32>,
    /// Whether this node turns balancing on. With `data_groups`, the number stays fixed.
    pub balance: bool,
    /// How many groups this node has the cores to lead. Unless this is 0 or `data_groups` is set, a
    /// new cluster balances itself once it has two nodes, and has as many groups as they can lead.
    pub groups_led: u32,
    /// Bytes of log bodies after which the tables are made durable and the log is purged up to
    /// there, 128 MiB. That much log stays on the disk in addition to the live data.
    pub snapshot_bytes: u64,
    /// The newest format to read and write. Below [`FormatVersion::MAX`], the node behaves like an
    /// older broker, and the cluster's version is not raised past this value.
    pub format_version_max: FormatVersion,
    /// How long all members must have supported a newer format before the cluster's version is
    /// raised to it.
    pub version_steady: Duration,
    /// How long a commit may take before its outcome is reported as unknown.
    pub commit_timeout: Duration,
    /// The log of this node's plugins, readable by all nodes; `None` if it runs no plugins.
    pub plugin_log: Option<Arc<dyn PluginLog>>,
    /// This node's deployment scores, readable by all nodes; `None` if it runs no plugins.
    pub scores: Option<Arc<dyn Scores>>,
    /// The expiry of this node's certificates; `None` if it has none.
    pub certificates: Option<Arc<dyn Expiry>>,
    /// Returns the resource usage of the process, readable by all nodes.
    pub usage: fn() -> Usage,
    /// A clock to which the time of the groups jumps forward. Only `millrace test` has one.
    pub test_clock: Option<fn() -> Timestamp>,
    /// The status of push queues whose endpoints fail, readable by all nodes.
    pub push_status: Arc<PushStatus>,
    /// The webhook deliveries that this node has refused, readable by all nodes.
    pub webhook_refusals: Arc<RecentRefusals>,
    /// The publishes that this node has recently refused whole.
    pub request_refusals: Arc<RecentRefusals>,
    /// The uses of expiring keys that this node knows.
    pub key_uses: Arc<KeyUses>,
    /// The scores of the changes on trial, as this node has counted them.
    pub change_scores: Arc<ChangeScores>,
    /// The backtests of this node, readable by all nodes.
    pub backtests: Option<Arc<dyn LocalBacktests>>,
    /// The plugin host, which is created after the cluster and refers to it.
    pub plugins: Arc<OnceLock<Weak<dyn LocalPlugins>>>,
    /// When payloads are moved out of the log.
    pub spill: millrace_store::spill::SpillOptions,
    /// Settings of the log.
    pub log: millrace_store::log::LogOptions,
}

/// Proves the possession of secrets without revealing them.
pub trait JoinCredentials: std::fmt::Debug + Send + Sync {
    /// One signature of `challenge` for each secret.
    fn sign(&self, challenge: &[u8]) -> Vec<[u8; 32]>;
}

/// The settings that must be equal on all nodes.
pub trait SharedSettings: std::fmt::Debug + Send + Sync {
    /// The name and current values of each setting, empty if unset. A joining node must have the
    /// member's first value among its own.
    fn values(&self) -> Vec<(&'static str, Vec<String>)>;
}

impl ClusterOptions {
    /// Default options for node `node` with its data in `dir`.
    pub fn new(dir: impl Into<PathBuf>, node: u64) -> Self {
        Self {
            dir: dir.into(),
            node,
            members: BTreeMap::new(),
            join: None,
            credentials: None,
            shared_settings: None,
            hold: false,
            zone: None,
            peer_listen: SocketAddr::from((Ipv4Addr::LOCALHOST, 7441)),
            encryption: Encryption::default(),
            data_groups: None,
            balance: false,
            groups_led: 0,
            snapshot_bytes: 128 << 20,
            format_version_max: FormatVersion::MAX,
            version_steady: Duration::from_secs(3),
            commit_timeout: Duration::from_secs(10),
            plugin_log: None,
            scores: None,
            certificates: None,
            usage: Usage::default,
            test_clock: None,
            push_status: Arc::default(),
            webhook_refusals: Arc::default(),
            request_refusals: Arc::default(),
            key_uses: Arc::default(),
            change_scores: Arc::default(),
            backtests: None,
            plugins: Arc::default(),
            spill: millrace_store::spill::SpillOptions::default(),
            log: millrace_store::log::LogOptions::default(),
        }
    }

    /// Rejects unencrypted peer traffic over a network, unless it is explicitly allowed.
    ///
    /// # Errors
    /// A message that tells the operator what to do.
    pub fn check_encryption(&self) -> Result<(), String> {
        let Encryption {
            guard,
            allow_plaintext,
        } = &self.encryption;
        if self.peer_listen.ip().is_loopback() || guard.is_some() || *allow_plaintext {
            return Ok(());
        }
        Err(format!(
            "peer_listen: {} is reachable from other hosts, and traffic between nodes would not \
             be encrypted.\n  Create certificates with `millrace cert cluster DIR --node 1=HOST \
             --node 2=HOST`, and start with --peer-cert, --peer-key and --peer-ca.\n  In a \
             trusted network, --allow-plaintext-peers disables this check.",
            self.peer_listen
        ))
    }
}
