//! The flags of `millrace serve`.

use std::path::PathBuf;

use clap::Args;
use ipnet::IpNet;
use serde::Serialize;

use super::{CeHeaders, ListenAddress, LogFormat, Members, SecretUrl};

/// The flags of `millrace serve`. Each has an environment variable and a key in the configuration
/// file; a flag wins over the environment, which wins over the file, which wins over the default.
#[derive(Debug, Default, Args, Serialize)]
#[command(after_help = "\
Each flag is also an environment variable (--peer-listen: MILLRACE_PEER_LISTEN) and
a setting of the file (peer_listen). A flag wins over the environment, the
environment over the file. MILLRACE_LOG=debug makes the log say more.")]
pub(crate) struct ServeArgs {
    /// Directory for everything that the broker keeps [default: ./millrace-data]
    #[arg(long, value_name = "DIR", env = "MILLRACE_DATA", hide_env = true)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) data: Option<PathBuf>,

    /// Address for clients [default: 127.0.0.1:7440]
    ///
    /// `localhost:7440` works too; `:7440` listens on every IPv4 address of the machine; port 0
    /// takes a free port. An address that other machines reach needs --operator-tokens.
    #[arg(
        long,
        value_name = "HOST:PORT",
        env = "MILLRACE_LISTEN",
        hide_env = true
    )]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) listen: Option<ListenAddress>,

    /// Configuration file in TOML; examples/millrace.example.toml shows every setting
    #[arg(long, value_name = "FILE", env = "MILLRACE_CONFIG", hide_env = true)]
    #[serde(skip)]
    pub(crate) config: Option<PathBuf>,

    /// Queues, topics and other resources to start with, as `config export` prints them
    ///
    /// The node applies the file at each start, before it reports ready. It creates and changes
    /// resources, and never deletes one. If any part of the file is refused, the node changes
    /// nothing and exits. All nodes of a cluster may have the same file.
    #[arg(long, value_name = "FILE", env = "MILLRACE_APPLY", hide_env = true)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) apply: Option<PathBuf>,

    /// Time to keep serving after SIGTERM, 0 to 600 seconds [default: 0]
    ///
    /// /readyz responds with 503 during this time, so that a load balancer stops sending requests
    /// before the port closes. Ctrl-C or a second signal ends it at once.
    #[arg(
        long,
        value_name = "S",
        env = "MILLRACE_DRAIN_SECONDS",
        hide_env = true
    )]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) drain_seconds: Option<u64>,

    /// Form of the log on standard error [default: text]
    #[arg(
        long,
        value_name = "FORMAT",
        value_enum,
        env = "MILLRACE_LOG_FORMAT",
        hide_env = true
    )]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) log_format: Option<LogFormat>,

    /// Threads that serve requests, 1 to 256 [default: one for each core but one]
    ///
    /// The default leaves one core for the log, the tables and the network. It is at least 1.
    #[arg(long, value_name = "N", env = "MILLRACE_THREADS", hide_env = true)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) threads: Option<usize>,

    /// How senders write the values of `ce-` headers [default: percent]
    ///
    /// CloudEvents has them percent-encoded; `literal` is for senders that do not encode, and mean
    /// every % and every quote as it stands.
    #[arg(
        long,
        value_name = "ENCODING",
        value_enum,
        env = "MILLRACE_CE_HEADERS",
        hide_env = true
    )]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ce_headers: Option<CeHeaders>,

    /// Time that an idle connection of a client stays open, in seconds [default: 75]
    ///
    /// More than the load balancer before the broker keeps connections open.
    #[arg(
        long,
        value_name = "S",
        env = "MILLRACE_IDLE_TIMEOUT_SECONDS",
        hide_env = true
    )]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) idle_timeout_seconds: Option<u64>,

    /// Origins of web pages that may use the broker (CORS), or * for all [default: none]
    ///
    /// With commas between, as in `https://example.com,http://localhost:3000`.
    #[arg(
        long,
        value_name = "ORIGINS",
        value_delimiter = ',',
        env = "MILLRACE_CORS_ORIGINS",
        hide_env = true
    )]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cors_origins: Option<Vec<String>>,

    /// Serve no web console
    ///
    /// Without this flag the console is at /console/, where a browser is led.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", env = "MILLRACE_NO_CONSOLE", hide_env = true)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) no_console: Option<bool>,

    /// Serve no documentation
    ///
    /// Without this flag the documentation is at /docs/, for browsers.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", env = "MILLRACE_NO_DOCS", hide_env = true)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) no_docs: Option<bool>,

    /// Memory for the history of queues and topics, in bytes or as in 128MiB; 0 remembers nothing
    /// [default: 134217728]
    ///
    /// The console, `GET /v1/history` and `millrace queue diagnose` show the history, and alarms
    /// follow from it: without one, none fires. Past this limit the node forgets the details of
    /// what nobody looks at.
    #[arg(
        long,
        value_name = "BYTES",
        value_parser = super::file::parse_bytes,
        env = "MILLRACE_HISTORY_BYTES_MAX",
        hide_env = true
    )]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) history_bytes_max: Option<usize>,

    /// Networks that queues and notifiers may post to although they are not public [default: none]
    ///
    /// With commas between, as in `10.0.0.0/8,127.0.0.1/32`. Whoever may create a queue or a
    /// notifier can send requests into these networks.
    #[arg(
        long,
        value_name = "NETWORKS",
        value_delimiter = ',',
        env = "MILLRACE_PUSH_ALLOW",
        hide_env = true
    )]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) push_allow: Option<Vec<IpNet>>,

    /// HTTP proxy for outgoing requests, as http://HOST:PORT, or `env` [default: none]
    ///
    /// Pushes, webhook and Slack notifiers, key fetches from identity providers, and traces go
    /// through it. `env` follows HTTP_PROXY, HTTPS_PROXY, ALL_PROXY and NO_PROXY, which are ignored
    /// otherwise. Give a URL with a password in MILLRACE_OUTGOING_PROXY or in the configuration
    /// file. The proxy resolves names itself, so it must refuse private addresses, too.
    #[arg(
        long,
        value_name = "URL",
        env = "MILLRACE_OUTGOING_PROXY",
        hide_env = true,
        hide_env_values = true
    )]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) outgoing_proxy: Option<SecretUrl>,

    /// Hosts that are reached without the proxy, with commas [default: none]
    ///
    /// A domain covers its subdomains. An address or a network, as in 10.0.0.0/8, covers URLs that
    /// have an address as their host.
    #[arg(
        long,
        value_name = "HOSTS",
        value_delimiter = ',',
        env = "MILLRACE_NO_PROXY",
        hide_env = true
    )]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) no_proxy: Option<Vec<String>>,

    /// Mail server for notifiers, as smtps://HOST [default: none]
    ///
    /// Give a URL with a password, as in smtps://USER:PASSWORD@HOST, in MILLRACE_SMTP_URL or in the
    /// configuration file: everybody on the machine sees flags.
    /// `smtp://USER:PASSWORD@HOST?tls=required` is for a server on port 587, which encrypts after
    /// the first words. All nodes need the same.
    #[arg(
        long,
        value_name = "URL",
        env = "MILLRACE_SMTP_URL",
        hide_env = true,
        hide_env_values = true
    )]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) smtp_url: Option<SecretUrl>,

    /// Address in whose name notifiers write e-mails, as in millrace@example.org
    #[arg(
        long,
        value_name = "ADDRESS",
        env = "MILLRACE_SMTP_FROM",
        hide_env = true
    )]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) smtp_from: Option<String>,

    /// Serve the APIs of other services as well, for their SDKs [default: true]
    ///
    /// Those of Amazon SQS and SNS, Tencent CMQ and Azure Event Grid. Point an SDK at the address
    /// of the broker.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", env = "MILLRACE_OTHER_APIS", hide_env = true, help_heading = OTHERS)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) other_apis: Option<bool>,

    /// Address for the APIs of other services, if not that of --listen [default: the same]
    ///
    /// For a firewall that lets clients of one kind in. The broker's own API is at both addresses.
    #[arg(
        long,
        value_name = "HOST:PORT",
        env = "MILLRACE_OTHER_APIS_LISTEN",
        hide_env = true,
        help_heading = OTHERS
    )]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) other_apis_listen: Option<ListenAddress>,

    /// Account that SDKs of AWS are told of, 12 digits [default: 000000000000]
    #[arg(long, value_name = "ACCOUNT", env = "MILLRACE_AWS_ACCOUNT", hide_env = true, help_heading = OTHERS)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) aws_account: Option<String>,

    /// Also refuse harmless requests that SQS refuses, such as a second purge within a minute
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", env = "MILLRACE_AWS_STRICT", hide_env = true, help_heading = OTHERS)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) aws_strict: Option<bool>,

    /// Address for clients behind a proxy, as https://HOST [default: the address that they ask]
    #[arg(long, value_name = "URL", env = "MILLRACE_PUBLIC_URL", hide_env = true, help_heading = OTHERS)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) public_url: Option<String>,

    /// File with the tokens of operators, one a line [default: none, everybody may do anything]
    ///
    /// With this file, every client needs a token: one of the file, which may do everything, or
    /// that of a user (`millrace user create`). A node alone makes the file if there is none. The
    /// broker notices within 10 s when the file changes, so two lines serve while you replace a
    /// token.
    #[arg(
        long,
        value_name = "FILE",
        env = "MILLRACE_OPERATOR_TOKENS",
        hide_env = true
    )]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) operator_tokens: Option<PathBuf>,

    /// File with a secret that all nodes share [default: none; a node alone makes one]
    ///
    /// The secrets of access keys follow from it, with which SDKs of AWS sign requests (`millrace
    /// key create --access-key`). All nodes need the same file. To replace the secret, add a line
    /// in front, make new access keys, and take the old line away.
    #[arg(
        long,
        value_name = "FILE",
        env = "MILLRACE_SHARED_SECRETS",
        hide_env = true
    )]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) shared_secrets: Option<PathBuf>,

    /// File with the identity providers whose tokens are taken, too (JSON) [default: none]
    ///
    /// docs/operate/security.md shows it. The broker notices within 10 s when the file changes.
    #[arg(
        long,
        value_name = "FILE",
        env = "MILLRACE_IDENTITY_PROVIDERS",
        hide_env = true
    )]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) identity_providers: Option<PathBuf>,

    /// File with the public keys of those whose plugins are taken (PEM) [default: all plugins]
    ///
    /// The keys are for Ed25519. docs/operate/security.md shows how plugins are signed.
    #[arg(
        long,
        value_name = "FILE",
        env = "MILLRACE_PLUGIN_KEYS",
        hide_env = true
    )]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) plugin_keys: Option<PathBuf>,

    /// Let everybody do anything who reaches the broker, also from other machines
    ///
    /// Whoever has the token of a user may do what that user may, so you can give out tokens before
    /// you start with --operator-tokens.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", env = "MILLRACE_ALLOW_NO_AUTH", hide_env = true)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) allow_no_auth: Option<bool>,

    /// Certificate for clients (PEM), which makes the broker speak https [default: none]
    ///
    /// With those of its authorities behind it. The broker notices within 10 s when this file or
    /// that of the key changes.
    #[arg(long, value_name = "FILE", env = "MILLRACE_TLS_CERT", hide_env = true, help_heading = TLS)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) tls_cert: Option<PathBuf>,

    /// Key of the certificate (PEM)
    #[arg(long, value_name = "FILE", env = "MILLRACE_TLS_KEY", hide_env = true, help_heading = TLS)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) tls_key: Option<PathBuf>,

    /// Speak https with a certificate that the broker makes for itself
    ///
    /// Clients trust it by its file: `--ca DATA/tls/certificate.pem`.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", env = "MILLRACE_TLS_SELF_SIGNED", hide_env = true, help_heading = TLS)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) tls_self_signed: Option<bool>,

    /// Authority that signs the certificates of users (PEM) [default: none, users have tokens]
    ///
    /// `millrace cert user` makes it, and certificates. The broker notices within 10 s when the
    /// file changes.
    #[arg(long, value_name = "FILE", env = "MILLRACE_CLIENT_CA", hide_env = true, help_heading = TLS)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) client_ca: Option<PathBuf>,

    /// List of the certificates of users that were revoked (PEM) [default: none]
    ///
    /// `millrace cert revoke` writes it. The broker notices within 10 s when the file changes, and
    /// ends what clients with these certificates do.
    #[arg(long, value_name = "FILE", env = "MILLRACE_CLIENT_CRL", hide_env = true, help_heading = TLS)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) client_crl: Option<PathBuf>,

    /// Number of this node, from 1 [default: 1]
    #[arg(long, value_name = "N", env = "MILLRACE_NODE", hide_env = true, help_heading = CLUSTER)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) node: Option<u64>,

    /// Address for the other nodes [default: 127.0.0.1:7441]
    ///
    /// Written as for --listen. A node alone does not listen here.
    #[arg(long, value_name = "HOST:PORT", env = "MILLRACE_PEER_LISTEN", hide_env = true, help_heading = CLUSTER)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) peer_listen: Option<ListenAddress>,

    /// First members of the cluster, as 1=HOST:PORT,2=HOST:PORT,3=HOST:PORT
    ///
    /// The addresses are those for the other nodes. All members get the same list, and start in any
    /// order. The list counts at the first start only. A node that joins later lists some members
    /// and itself, and waits for `millrace cluster add`.
    #[arg(long, value_name = "MEMBERS", env = "MILLRACE_CLUSTER", hide_env = true, help_heading = CLUSTER)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cluster: Option<Members>,

    /// Certificate of this node for the others (PEM), which encrypts what the nodes say [default:
    /// none]
    ///
    /// `millrace cert cluster` makes the certificates of all nodes. The broker notices within 10 s
    /// when this file, that of the key or that of the authority changes.
    #[arg(long, value_name = "FILE", env = "MILLRACE_PEER_CERT", hide_env = true, help_heading = CLUSTER)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) peer_cert: Option<PathBuf>,

    /// Key of that certificate (PEM)
    #[arg(long, value_name = "FILE", env = "MILLRACE_PEER_KEY", hide_env = true, help_heading = CLUSTER)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) peer_key: Option<PathBuf>,

    /// Authority that signs the certificates of all nodes (PEM)
    #[arg(long, value_name = "FILE", env = "MILLRACE_PEER_CA", hide_env = true, help_heading = CLUSTER)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) peer_ca: Option<PathBuf>,

    /// Talk to nodes that do not encrypt, too
    ///
    /// For a network that you trust, and while a running cluster gets certificates: restart each
    /// node with them and this flag, then each node without this flag.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", env = "MILLRACE_ALLOW_PLAINTEXT_PEERS", hide_env = true, help_heading = CLUSTER)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) allow_plaintext_peers: Option<bool>,

    /// Data groups of a new cluster, 1 to 16 [default: 1]
    ///
    /// All first members get the same number; one group for two cores of a node is best. The number
    /// counts at the first start only.
    #[arg(long, value_name = "N", env = "MILLRACE_GROUPS", hide_env = true, help_heading = CLUSTER)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) groups: Option<u32>,

    /// Newest format of data and peer messages [default: this broker's newest]
    ///
    /// For an upgrade that can be undone: start the new broker with the version that `millrace
    /// cluster status` showed before, and without this flag when all is well. Features of newer
    /// formats stay off until then.
    #[arg(long, value_name = "N", env = "MILLRACE_FORMAT_VERSION_MAX", hide_env = true, help_heading = CLUSTER)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) format_version_max: Option<u16>,
}

/// Heading of the flags about SDKs of other services.
const OTHERS: &str = "SDKs of other services";

/// Heading of the flags about encryption.
const TLS: &str = "TLS";

/// Heading of the flags that a node alone does not need.
const CLUSTER: &str = "Cluster";
