//! The flags of `millrace serve`.

use std::path::PathBuf;

use clap::{Arg, Args};
use figment::value::{Dict, Value};
use ipnet::IpNet;
use millrace_cli::failure::Usage;
use serde::Serialize;

use super::{CeHeaders, ListenAddress, LogFormat, Members, SecretUrl};

/// The flags of `millrace serve`. Each has an environment variable and a key in the configuration
/// file; a flag wins over the environment, which wins over the file, which wins over the default.
#[derive(Debug, Default, Args, Serialize)]
#[command(after_help = "\
Each flag is also an environment variable (--peer-listen: MILLRACE_PEER_LISTEN) and
a key in the configuration file (peer_listen). Flags override the environment, which
overrides the file. Set MILLRACE_LOG=debug for more detailed logs.")]
pub(crate) struct ServeArgs {
    /// Data directory [default: ./millrace-data]
    #[arg(long, value_name = "DIR", setting())]
    pub(crate) data: Option<PathBuf>,

    /// Address to listen on for clients [default: 127.0.0.1:7440]
    ///
    /// Host names such as `localhost:7440` are allowed. `:7440` listens on all IPv4 interfaces, and
    /// port 0 picks a free port. A non-loopback address requires --operator-tokens.
    #[arg(long, value_name = "HOST:PORT", setting())]
    pub(crate) listen: Option<ListenAddress>,

    /// Configuration file in TOML; examples/millrace.example.toml shows every setting
    #[arg(long, value_name = "FILE", setting())]
    #[serde(skip)]
    pub(crate) config: Option<PathBuf>,

    /// File of queues, topics and other resources to apply at startup: a project file, or one in
    /// the format of `config export`
    ///
    /// The node applies the file at every start, before it reports ready. It creates and updates
    /// resources but never deletes any. The file wins over edits by hand and open trials, unlike
    /// with `millrace apply`. If any part of the file is rejected, the node changes nothing and
    /// exits. All nodes of a cluster can use the same file.
    #[arg(long, value_name = "FILE", setting())]
    pub(crate) apply: Option<PathBuf>,

    /// Environment of the project file in `--apply`, whose values `$var` takes
    #[arg(long, value_name = "NAME", setting())]
    pub(crate) apply_env: Option<String>,

    /// Time to keep serving after SIGTERM, 0 to 600 seconds [default: 0]
    ///
    /// /readyz responds with 503 during this time, so that a load balancer stops sending requests
    /// before the port closes. Ctrl-C or a second signal ends it at once.
    #[arg(long, value_name = "S", setting())]
    pub(crate) drain_seconds: Option<u64>,

    /// Format of the log on standard error [default: text]
    #[arg(long, value_name = "FORMAT", value_enum, setting())]
    pub(crate) log_format: Option<LogFormat>,

    /// Number of request threads, 1 to 256 [default: the number of cores minus one]
    ///
    /// The default leaves one core for the log, the tables and the network. It is at least 1.
    #[arg(long, value_name = "N", setting())]
    pub(crate) threads: Option<usize>,

    /// Encoding of incoming `ce-` header values [default: percent]
    ///
    /// CloudEvents specifies percent-encoding. Use `literal` for senders that do not encode, so
    /// that % and quotes are kept unchanged. Pushes are always encoded.
    #[arg(long, value_name = "ENCODING", value_enum, setting())]
    pub(crate) ce_headers: Option<CeHeaders>,

    /// Idle timeout of client connections, in seconds [default: 75]
    ///
    /// Set it higher than the idle timeout of any load balancer in front of the broker.
    #[arg(long, value_name = "S", setting())]
    pub(crate) idle_timeout_seconds: Option<u64>,

    /// Allowed CORS origins, or * for all [default: none]
    ///
    /// Comma-separated, such as `https://example.com,http://localhost:3000`.
    #[arg(long, value_name = "ORIGINS", value_delimiter = ',', setting())]
    pub(crate) cors_origins: Option<Vec<String>>,

    /// Disable the web console
    ///
    /// By default the console is served at /console/, and browsers are redirected to it.
    #[arg(long, switch(), setting())]
    pub(crate) no_console: Option<bool>,

    /// Disable the built-in documentation
    ///
    /// By default the documentation is served at /docs/.
    #[arg(long, switch(), setting())]
    pub(crate) no_docs: Option<bool>,

    /// Memory limit for the metric history, in bytes or with a unit such as 128MiB; 0 disables it
    /// [default: 134217728]
    ///
    /// The console, `GET /v1/history`, `millrace queue diagnose` and alarms use the history;
    /// without it, no alarm fires. At the limit, the node drops the details of objects that are not
    /// being viewed.
    #[arg(long, value_name = "BYTES", value_parser = super::file::parse_bytes, setting())]
    pub(crate) history_bytes_max: Option<usize>,

    /// Memory limit for all plugin instances, in bytes or with a unit, from 128MiB to 16GiB
    /// [default: 536870912]
    ///
    /// At the limit, idle instances are dropped first. Then calls wait, and a publish that has
    /// waited ten seconds gets 429. The running instances of one account get up to three quarters.
    #[arg(long, value_name = "BYTES", value_parser = super::file::parse_bytes, setting())]
    pub(crate) plugin_memory_bytes_max: Option<usize>,

    /// Private networks that queues and notifiers may push to [default: none]
    ///
    /// Comma-separated, such as `10.0.0.0/8,127.0.0.1/32`. Anyone who can create a queue or a
    /// notifier can send requests into these networks.
    #[arg(long, value_name = "NETWORKS", value_delimiter = ',', setting())]
    pub(crate) push_allow: Option<Vec<IpNet>>,

    /// Private networks whose responses a push may publish with `reply` [default: none]
    ///
    /// Comma-separated. They must be in --push-allow too. Anyone who can create a queue and a topic
    /// can read what servers in these networks respond.
    #[arg(long, value_name = "NETWORKS", value_delimiter = ',', setting())]
    pub(crate) reply_allow: Option<Vec<IpNet>>,

    /// HTTP proxy for outgoing requests, as http://HOST:PORT, or `env` [default: none]
    ///
    /// Used for pushes, webhook and Slack notifiers, identity provider keys, and traces. `env` uses
    /// HTTP_PROXY, HTTPS_PROXY, ALL_PROXY and NO_PROXY, which are otherwise ignored. Set a URL that
    /// contains a password in MILLRACE_OUTGOING_PROXY or the configuration file. The proxy resolves
    /// host names itself, so it must also block private addresses.
    #[arg(long, value_name = "URL", setting(), hide_env_values = true)]
    pub(crate) outgoing_proxy: Option<SecretUrl>,

    /// Hosts that bypass the proxy, comma-separated [default: none]
    ///
    /// A domain includes its subdomains. An address or network, such as 10.0.0.0/8, matches only
    /// URLs whose host is an IP address.
    #[arg(long, value_name = "HOSTS", value_delimiter = ',', setting())]
    pub(crate) no_proxy: Option<Vec<String>>,

    /// SMTP server for email notifiers, as smtps://HOST [default: none]
    ///
    /// Flags are visible to all users of the machine, so set a URL that contains a password
    /// (smtps://USER:PASSWORD@HOST) in MILLRACE_SMTP_URL or the configuration file. For STARTTLS on
    /// port 587, use `smtp://USER:PASSWORD@HOST?tls=required`. Use the same value on all nodes.
    #[arg(long, value_name = "URL", setting(), hide_env_values = true)]
    pub(crate) smtp_url: Option<SecretUrl>,

    /// Sender address of email notifications, such as millrace@example.org
    #[arg(long, value_name = "ADDRESS", setting())]
    pub(crate) smtp_from: Option<String>,

    /// Name of the cluster in alarm notifications, such as prod
    ///
    /// Use the same value on all nodes. Notifications always have the cluster's id.
    #[arg(long, value_name = "NAME", setting())]
    pub(crate) cluster_name: Option<String>,

    /// Send no alarm notifications or heartbeats from this node
    ///
    /// Use it with --hold to rehearse a restore. Alarms still fire, and the alarm log lists their
    /// notifications as abandoned: they are not sent later.
    #[arg(long, switch(), setting())]
    pub(crate) no_notifications: Option<bool>,

    /// Serve the compatible APIs for the SDKs of other services [default: true]
    ///
    /// These are Amazon SQS and SNS, Tencent CMQ and Azure Event Grid. Point the SDK at the
    /// broker's address.
    #[arg(long, switch(), setting(), help_heading = OTHERS)]
    pub(crate) other_apis: Option<bool>,

    /// Separate address for the compatible APIs [default: the --listen address]
    ///
    /// Lets a firewall treat these clients separately. The native API is served on both addresses.
    #[arg(long, value_name = "HOST:PORT", setting(), help_heading = OTHERS)]
    pub(crate) other_apis_listen: Option<ListenAddress>,

    /// Account ID reported to AWS SDKs, 12 digits [default: 000000000000]
    #[arg(long, value_name = "ACCOUNT", setting(), help_heading = OTHERS)]
    pub(crate) aws_account: Option<String>,

    /// Also reject harmless requests that SQS rejects, such as a second purge within a minute
    #[arg(long, switch(), setting(), help_heading = OTHERS)]
    pub(crate) aws_strict: Option<bool>,

    /// Public URL of a broker behind a proxy, as https://HOST [default: the host of each request]
    #[arg(long, value_name = "URL", setting(), help_heading = OTHERS)]
    pub(crate) public_url: Option<String>,

    /// File of operator tokens, one per line [default: none, all clients have full access]
    ///
    /// With this file, every client must authenticate with an operator token, which has full
    /// access, or as a user (`millrace user create`). A single node creates the file if it is
    /// missing. Changes are reloaded within 10 s; to rotate a token, list both the old and the new
    /// one for a while.
    #[arg(long, value_name = "FILE", setting())]
    pub(crate) operator_tokens: Option<PathBuf>,

    /// File containing a secret shared by all nodes [default: none; a single node generates one]
    ///
    /// The secrets of access keys for AWS SDKs (`millrace key create --access-key`) are derived
    /// from it. All nodes need the same file. To rotate the secret, add the new one as the first
    /// line, create new access keys, then remove the old line.
    #[arg(long, value_name = "FILE", setting())]
    pub(crate) shared_secrets: Option<PathBuf>,

    /// File of identity providers whose tokens are accepted (JSON) [default: none]
    ///
    /// The security guide describes the format. Changes are reloaded within 10 s.
    #[arg(long, value_name = "FILE", setting())]
    pub(crate) identity_providers: Option<PathBuf>,

    /// File of public keys that plugins must be signed with (PEM) [default: no signature required]
    ///
    /// The keys must be Ed25519. The security guide explains how to sign plugins.
    #[arg(long, value_name = "FILE", setting())]
    pub(crate) plugin_keys: Option<PathBuf>,

    /// Give unauthenticated clients full access, even from other machines
    ///
    /// Requests with a user's token are still limited to that user's permissions, so you can
    /// distribute tokens before you enable --operator-tokens.
    #[arg(long, switch(), setting())]
    pub(crate) allow_no_auth: Option<bool>,

    /// Server certificate (PEM); enables HTTPS [default: none]
    ///
    /// Append any intermediate certificates. The certificate and key are reloaded within 10 s of a
    /// change.
    #[arg(long, value_name = "FILE", setting(), help_heading = TLS)]
    pub(crate) tls_cert: Option<PathBuf>,

    /// Private key for --tls-cert (PEM)
    #[arg(long, value_name = "FILE", setting(), help_heading = TLS)]
    pub(crate) tls_key: Option<PathBuf>,

    /// Serve HTTPS with a generated self-signed certificate
    ///
    /// Clients trust it with `--ca DATA/tls/certificate.pem`.
    #[arg(long, switch(), setting(), help_heading = TLS)]
    pub(crate) tls_self_signed: Option<bool>,

    /// CA certificate for verifying client certificates (PEM) [default: none]
    ///
    /// `millrace cert user` creates the CA and the client certificates. Changes are reloaded within
    /// 10 s.
    #[arg(long, value_name = "FILE", setting(), help_heading = TLS)]
    pub(crate) client_ca: Option<PathBuf>,

    /// Revocation list for client certificates (PEM) [default: none]
    ///
    /// `millrace cert revoke` writes it. Changes are reloaded within 10 s, and requests in progress
    /// with a revoked certificate are terminated.
    #[arg(long, value_name = "FILE", setting(), help_heading = TLS)]
    pub(crate) client_crl: Option<PathBuf>,

    /// Number of this node, from 1 [default: 1]
    #[arg(long, value_name = "N", setting(), help_heading = CLUSTER)]
    pub(crate) node: Option<u64>,

    /// Address to listen on for other nodes [default: 127.0.0.1:7441]
    ///
    /// Same format as --listen. A single node does not open this port.
    #[arg(long, value_name = "HOST:PORT", setting(), help_heading = CLUSTER)]
    pub(crate) peer_listen: Option<ListenAddress>,

    /// Initial members of the cluster, as 1=HOST:PORT,2=HOST:PORT,3=HOST:PORT
    ///
    /// Use the peer addresses, and give all members the same list; they can start in any order. The
    /// list is used only at the first start. Later nodes use --join.
    #[arg(long, value_name = "MEMBERS", setting(), help_heading = CLUSTER)]
    pub(crate) cluster: Option<Members>,

    /// Join a running cluster through the peer address of any member [default: none]
    ///
    /// The node takes its number from its certificate or --node; otherwise the cluster picks one.
    /// It needs the cluster's CA and one of its operator tokens, if the cluster uses them. Keep the
    /// flag for restarts. A node that --cluster lists ignores it.
    #[arg(long, value_name = "HOST:PORT", setting(), help_heading = CLUSTER)]
    pub(crate) join: Option<ListenAddress>,

    /// Address at which the other nodes reach a node that joins [default: --peer-listen]
    #[arg(long, value_name = "HOST:PORT", setting(), help_heading = CLUSTER)]
    pub(crate) advertise: Option<ListenAddress>,

    /// Failure domain of this node, such as a rack or an availability zone [default: none]
    ///
    /// With balancing on, the replicas of each group are spread over the zones.
    #[arg(long, value_name = "NAME", setting(), help_heading = CLUSTER)]
    pub(crate) zone: Option<String>,

    /// Certificate of this node (PEM); enables TLS between nodes [default: none]
    ///
    /// `millrace cert cluster` creates the certificates of all nodes. The certificate, key and CA
    /// are reloaded within 10 s of a change.
    #[arg(long, value_name = "FILE", setting(), help_heading = CLUSTER)]
    pub(crate) peer_cert: Option<PathBuf>,

    /// Private key for --peer-cert (PEM)
    #[arg(long, value_name = "FILE", setting(), help_heading = CLUSTER)]
    pub(crate) peer_key: Option<PathBuf>,

    /// CA certificate for verifying other nodes (PEM)
    #[arg(long, value_name = "FILE", setting(), help_heading = CLUSTER)]
    pub(crate) peer_ca: Option<PathBuf>,

    /// Allow unencrypted connections between nodes
    ///
    /// Use it on a trusted network, or to enable TLS in a running cluster: restart each node with
    /// certificates and this flag, then restart each without the flag.
    #[arg(long, switch(), setting(), help_heading = CLUSTER)]
    pub(crate) allow_plaintext_peers: Option<bool>,

    /// Fixed number of data groups in a new cluster, 1 to 32 [default: automatic]
    ///
    /// Without it, a single node has one group, and balancing starts and adds groups once there is
    /// a second node. With it, every node holds every group until `millrace cluster balance`,
    /// unless --balance is set. It is used only at the first start, and must be the same on all
    /// initial members.
    #[arg(long, value_name = "N", setting(), help_heading = CLUSTER)]
    pub(crate) groups: Option<u32>,

    /// Turn balancing on if it is off, as `millrace cluster balance` does
    ///
    /// It applies to the whole cluster, and cannot be undone. If all nodes have it and --groups,
    /// the number of groups stays fixed. The node is ready once balancing is on, except during an
    /// upgrade from format 1.
    #[arg(long, switch(), setting(), help_heading = CLUSTER)]
    pub(crate) balance: Option<bool>,

    /// Start without expiry, pushes, schedules and links, until `millrace cluster end-hold`
    ///
    /// Use it for the first start after a restore. It applies to the whole cluster, and outlasts
    /// restarts. Each start with it begins a hold.
    #[arg(long, switch(), setting(), help_heading = CLUSTER)]
    pub(crate) hold: Option<bool>,

    /// Highest format version for data and peer messages [default: the newest supported]
    ///
    /// To keep an upgrade reversible, start the new broker with the version that `millrace cluster
    /// status` showed before it, and remove the flag once you have verified the upgrade. Features
    /// that need newer formats stay disabled until then.
    #[arg(long, value_name = "N", setting(), help_heading = CLUSTER)]
    pub(crate) format_version_max: Option<u16>,
}

impl ServeArgs {
    /// The settings that a flag or an environment variable gives.
    pub(super) fn given(&self) -> Result<Dict, Usage> {
        let all = Value::serialize(self).map_err(|why| Usage::new(why.kind.to_string()))?;
        let mut given = all.into_dict().unwrap_or_default();
        given.retain(|_, value| !matches!(value, Value::Empty(..)));
        Ok(given)
    }
}

/// The environment variable of a setting: `MILLRACE_PEER_LISTEN` for `peer_listen`.
pub(super) fn variable(key: &str) -> String {
    format!("MILLRACE_{}", key.to_uppercase())
}

trait Setting {
    /// Also reads the flag from its [`variable`], which the help does not list.
    fn setting(self) -> Self;

    /// Makes the flag a boolean that is true when it has no value.
    fn switch(self) -> Self;
}

impl Setting for Arg {
    fn setting(self) -> Self {
        // clap takes static names, and a process defines its command line only once or twice.
        let name: &'static str = variable(self.get_id().as_str()).leak();
        self.env(name).hide_env(true)
    }

    fn switch(self) -> Self {
        let flag = self.value_name("BOOL").num_args(0..=1);
        flag.default_missing_value("true")
    }
}

/// Heading of the flags about SDKs of other services.
const OTHERS: &str = "Compatible APIs";

/// Heading of the flags about encryption.
const TLS: &str = "TLS";

/// Heading of the flags that a single node does not need.
const CLUSTER: &str = "Cluster";
