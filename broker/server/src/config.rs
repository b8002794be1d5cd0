//! The configuration of `millrace serve`: one struct, and where its values come from.

mod address;
mod args;
mod file;
mod home;
mod join;
mod mail;
mod members;
mod peer_files;
mod proxy;
mod secret_url;
mod show;
#[cfg(test)]
mod tests;

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::path::PathBuf;

use clap::ValueEnum;
use figment::Figment;
use figment::error::Kind;
use figment::providers::Serialized;
use hyper::Uri;
use ipnet::IpNet;
use millrace_cli::failure::Usage;
use millrace_compat::Settings;
use millrace_gateway::{GatewayConfig, HeaderEncoding};
use millrace_model::{Feature, FormatVersion, limit};
use serde::{Deserialize, Serialize};

pub(crate) use address::ListenAddress;
pub(crate) use args::ServeArgs;
pub(crate) use members::Members;
pub(crate) use secret_url::SecretUrl;
pub(crate) use show::{ShowArgs, show};

/// The maximum number of request threads.
const THREADS_MAX: usize = 256;

/// Longest time that an idle connection may stay open, in seconds: a day.
const IDLE_TIMEOUT_SECONDS_MAX: u64 = 86_400;

/// Longest drain period, in seconds.
const DRAIN_SECONDS_MAX: u64 = 600;

/// Default memory for the history, in bytes: enough for 3,000 busy queues, or some 100,000 idle
/// ones.
const HISTORY_BYTES: usize = 128 * 1024 * 1024;

/// Least and most memory for plugin instances, in bytes. One instance must not be able to fill it.
const PLUGIN_MEMORY_BYTES: RangeInclusive<usize> = 2 * limit::PLUGIN_MEMORY_BYTES_MAX..=16 << 30;

/// The settings of `millrace serve`. `millrace.example.toml` shows every key with its default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Config {
    /// The data directory. Created if it is missing.
    pub(crate) data: PathBuf,
    /// File of resources that is applied before the node reports ready.
    pub(crate) apply: Option<PathBuf>,
    /// The environment of that file, if it is a project file.
    pub(crate) apply_env: Option<String>,
    /// Seconds after SIGTERM in which the node reports that it is not ready, and still serves.
    pub(crate) drain_seconds: u64,
    /// Address for clients. Port 0 picks a free port.
    pub(crate) listen: ListenAddress,
    /// Number of this node in its cluster, from 1.
    pub(crate) node: u64,
    /// Address for the other nodes of the cluster.
    pub(crate) peer_listen: ListenAddress,
    /// Certificate that this node presents to its peers (PEM). Without one, peer traffic is not
    /// encrypted. This file and the next two are reloaded when they change.
    pub(crate) peer_cert: Option<PathBuf>,
    /// Key of that certificate (PEM).
    pub(crate) peer_key: Option<PathBuf>,
    /// CA that signs the certificates of all nodes (PEM).
    pub(crate) peer_ca: Option<PathBuf>,
    /// Whether unencrypted peer connections are allowed.
    pub(crate) allow_plaintext_peers: bool,
    /// The initial members of the cluster; empty for a single node. Used only at the first start.
    pub(crate) cluster: Members,
    /// Peer address of a member through which this node joins, unless `cluster` lists the node.
    pub(crate) join: Option<ListenAddress>,
    /// Address at which the other nodes reach a node that joins; by default `peer_listen`.
    pub(crate) advertise: Option<ListenAddress>,
    /// Failure domain of this node.
    pub(crate) zone: Option<String>,
    /// The newest format to read and write. A lower one keeps a rolling upgrade reversible.
    /// Defaults to the newest that the broker supports.
    pub(crate) format_version_max: Option<u16>,
    /// The number of data groups in a new cluster; 1 by default. Used only at the first start.
    pub(crate) groups: Option<u32>,
    /// Whether this node turns balancing on.
    pub(crate) balance: bool,
    /// Whether the start puts the cluster on hold.
    pub(crate) hold: bool,
    /// The number of request threads. Defaults to the number of cores minus one.
    pub(crate) threads: Option<usize>,
    /// The encoding of `ce-` header values.
    pub(crate) ce_headers: CeHeaders,
    /// Idle timeout of client connections, in seconds. It must exceed that of a load balancer in
    /// front of the broker, or some requests are sent on closed connections.
    pub(crate) idle_timeout_seconds: u64,
    /// Origins of web pages that may use the broker, such as `https://example.com`, or `*` for all
    /// (CORS).
    pub(crate) cors_origins: Vec<String>,
    /// Whether the web console is disabled.
    pub(crate) no_console: bool,
    /// Whether the built-in documentation is disabled.
    pub(crate) no_docs: bool,
    /// Networks that queues may push to although they are not public.
    pub(crate) push_allow: Vec<IpNet>,
    /// Those of these networks whose responses a push may publish.
    pub(crate) reply_allow: Vec<IpNet>,
    /// HTTP proxy for the broker's own requests, or `env` for that of the environment.
    pub(crate) outgoing_proxy: Option<SecretUrl>,
    /// Domains, addresses and networks that are reached without the proxy.
    pub(crate) no_proxy: Vec<String>,
    /// SMTP server for email notifiers. The URL may contain a password.
    pub(crate) smtp_url: Option<SecretUrl>,
    /// The sender of e-mails: an address, or a name with an address in angle brackets.
    pub(crate) smtp_from: Option<String>,
    /// The cluster's name in notifications.
    pub(crate) cluster_name: Option<String>,
    /// Whether this node sends no notifications.
    pub(crate) no_notifications: bool,
    /// Whether the compatible APIs (SQS, SNS and others) are served.
    pub(crate) other_apis: bool,
    /// A separate address for the compatible APIs.
    pub(crate) other_apis_listen: Option<ListenAddress>,
    /// The account ID that is reported to AWS SDKs: 12 digits.
    pub(crate) aws_account: String,
    /// Whether to also reject harmless requests that SQS rejects, such as a repeated purge.
    pub(crate) aws_strict: bool,
    /// The public URL of a broker behind a proxy. Defaults to the host of each request.
    pub(crate) public_url: Option<String>,
    /// File of operator tokens, one per line. Without one, all clients have full access. It is
    /// reloaded when it changes.
    pub(crate) operator_tokens: Option<PathBuf>,
    /// File of the secrets that all nodes share, one per line. The secrets of access keys are
    /// derived from them. A single node generates one in `data`. It is reloaded when it changes.
    pub(crate) shared_secrets: Option<PathBuf>,
    /// File of the identity providers whose tokens are accepted. It is reloaded when it changes.
    pub(crate) identity_providers: Option<PathBuf>,
    /// File of the public keys that may sign plugins (PEM). Without one, plugins need no signature.
    pub(crate) plugin_keys: Option<PathBuf>,
    /// Whether other machines may reach a broker that requires no authentication.
    pub(crate) allow_no_auth: bool,
    /// The server's certificate chain (PEM). Without one, client traffic is not encrypted. It and
    /// its key are reloaded when they change.
    pub(crate) tls_cert: Option<PathBuf>,
    /// Key of the certificate (PEM).
    pub(crate) tls_key: Option<PathBuf>,
    /// Whether the broker generates a self-signed certificate in `data`.
    pub(crate) tls_self_signed: bool,
    /// CAs for client certificates (PEM). Without one, users authenticate only with tokens. The
    /// file is reloaded when it changes.
    pub(crate) client_ca: Option<PathBuf>,
    /// Revocation lists for client certificates (PEM). The file is reloaded when it changes.
    pub(crate) client_crl: Option<PathBuf>,
    /// Memory for the metric history, in bytes; 0 disables it.
    pub(crate) history_bytes_max: usize,
    /// Memory for all plugin instances, running and idle, in bytes.
    pub(crate) plugin_memory_bytes_max: usize,
    /// Format of the log on standard error.
    pub(crate) log_format: LogFormat,
}

/// How senders write the values of `ce-` headers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum CeHeaders {
    /// Percent-encoded, as CloudEvents specifies
    Percent,
    /// Unencoded UTF-8
    Literal,
}

impl From<CeHeaders> for HeaderEncoding {
    fn from(written: CeHeaders) -> Self {
        match written {
            CeHeaders::Percent => Self::Percent,
            CeHeaders::Literal => Self::Literal,
        }
    }
}

/// Form of the log on standard error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum LogFormat {
    /// Human-readable lines
    Text,
    /// One JSON object per line
    Json,
}

/// The first release numbered its formats differently, and its example file names this one. It
/// meant "the newest", as no value does.
const FIRST_RELEASE_FORMAT_MAX: u16 = 4;

const _: () = assert!(
    FormatVersion::MAX.0 != FIRST_RELEASE_FORMAT_MAX
        && FormatVersion::REHEARSAL.0 != FIRST_RELEASE_FORMAT_MAX
);

impl Default for Config {
    fn default() -> Self {
        Self {
            data: PathBuf::from("./millrace-data"),
            apply: None,
            apply_env: None,
            drain_seconds: 0,
            listen: ListenAddress::local(7440),
            node: 1,
            peer_listen: ListenAddress::local(7441),
            peer_cert: None,
            peer_key: None,
            peer_ca: None,
            allow_plaintext_peers: false,
            cluster: Members::default(),
            join: None,
            advertise: None,
            zone: None,
            format_version_max: None,
            groups: None,
            balance: false,
            hold: false,
            threads: None,
            ce_headers: CeHeaders::Percent,
            idle_timeout_seconds: GatewayConfig::default().idle_max.as_secs(),
            cors_origins: Vec::new(),
            no_console: false,
            no_docs: false,
            push_allow: Vec::new(),
            reply_allow: Vec::new(),
            outgoing_proxy: None,
            no_proxy: Vec::new(),
            smtp_url: None,
            smtp_from: None,
            cluster_name: None,
            no_notifications: false,
            other_apis: true,
            other_apis_listen: None,
            aws_account: Settings::default().account,
            aws_strict: false,
            public_url: None,
            operator_tokens: None,
            shared_secrets: None,
            identity_providers: None,
            plugin_keys: None,
            allow_no_auth: false,
            tls_cert: None,
            tls_key: None,
            tls_self_signed: false,
            client_ca: None,
            client_crl: None,
            history_bytes_max: HISTORY_BYTES,
            plugin_memory_bytes_max: millrace_plugin_host::Limits::default().node_memory_bytes_max,
            log_format: LogFormat::Text,
        }
    }
}

impl Config {
    pub(crate) fn notifications(&self) -> millrace_push::NotificationSettings {
        millrace_push::NotificationSettings {
            cluster_name: self.cluster_name.clone(),
            is_muted: self.no_notifications,
        }
    }

    /// Layers defaults, file, environment and flags (clap has merged the last two into `args`), and
    /// validates the whole.
    ///
    /// # Errors
    /// [`Usage`], with the key and where its value came from.
    pub(crate) fn load(args: &ServeArgs) -> Result<Self, Usage> {
        let mut layers = Figment::from(Serialized::defaults(Self::default()));
        if let Some(file) = &args.config {
            layers = layers.merge(file::SettingsFile::read(file)?);
        }
        let layers = layers.merge(Serialized::defaults(args.given()?));
        let mut config: Self = home::expand(layers)?
            .extract()
            .map_err(|error| describe(&error))?;
        config
            .format_version_max
            .take_if(|max| *max == FIRST_RELEASE_FORMAT_MAX);
        config.validate()?;
        Ok(config)
    }

    /// Returns the first mistake in the settings.
    fn validate(&self) -> Result<(), Usage> {
        if self.node == 0 || self.node > i32::MAX as u64 {
            return Err(Usage::new("node: nodes are numbered from 1 to 2147483647"));
        }
        self.validate_join()?;
        if self.join.is_none() && !self.cluster.is_empty() && !self.cluster.contains(self.node) {
            return Err(Usage::new(format!(
                "cluster: node {0} is not among its members: add {0}=HOST:PORT, or correct --node",
                self.node
            )));
        }

        check_range("groups", self.groups, 1..=limit::DATA_GROUPS_MAX)?;
        check_range("threads", self.threads, 1..=THREADS_MAX)?;
        if self.data.as_os_str().is_empty() {
            return Err(Usage::new("data: must not be empty"));
        }

        let idle = Some(self.idle_timeout_seconds);
        check_range("idle_timeout_seconds", idle, 1..=IDLE_TIMEOUT_SECONDS_MAX)?;
        let drain = Some(self.drain_seconds);
        check_range("drain_seconds", drain, 0..=DRAIN_SECONDS_MAX)?;
        let memory = Some(self.plugin_memory_bytes_max);
        check_range("plugin_memory_bytes_max", memory, PLUGIN_MEMORY_BYTES)?;

        let is_wrong = |origin: &&String| *origin != "*" && !is_origin(origin);
        if let Some(wrong) = self.cors_origins.iter().find(is_wrong) {
            return Err(Usage::new(format!(
                "cors_origins: {wrong:?} is not an origin; expected https://HOST, \
                 http://HOST:PORT, or *"
            )));
        }

        self.validate_other_apis()?;
        show::refuse_password_flag("smtp_url", self.smtp_url.as_ref())?;
        self.mailer()?;
        show::refuse_password_flag("outgoing_proxy", self.outgoing_proxy.as_ref())?;
        self.proxy()?;
        self.validate_tls()?;
        self.peer_files()?;
        self.validate_format()?;

        if self.listen == self.peer_listen && !self.listen.is_any_port() {
            return Err(Usage::new(format!(
                "listen and peer_listen are both {}; they must differ",
                self.listen
            )));
        }
        Ok(())
    }

    fn validate_format(&self) -> Result<(), Usage> {
        let oldest = FormatVersion::MIN;
        let newest = FormatVersion::MAX;
        // Tests of upgrades ask for the version after the newest.
        let supported = oldest.0..=FormatVersion::REHEARSAL.0;
        if self
            .format_version_max
            .is_some_and(|max| !supported.contains(&max))
        {
            return Err(Usage::new(format!(
                "format_version_max: this broker supports formats {oldest} to {newest}"
            )));
        }

        let format = self.format_version_max.map_or(newest, FormatVersion);
        if self.balance && !format.has(Feature::Layout) {
            return Err(Usage::new(format!(
                "balance: balancing needs format {}: remove balance or format_version_max",
                Feature::Layout.since()
            )));
        }
        Ok(())
    }

    fn validate_tls(&self) -> Result<(), Usage> {
        match (&self.tls_cert, &self.tls_key, self.tls_self_signed) {
            (None, None, _) | (Some(_), Some(_), false) => {}
            (Some(_), Some(_), true) => {
                let why = "tls_self_signed: cannot be combined with tls_cert";
                return Err(Usage::new(why));
            }
            _ => return Err(Usage::new("tls_cert and tls_key: set both or neither")),
        }

        if self.client_ca.is_some() && self.tls_cert.is_none() && !self.tls_self_signed {
            let why = "client_ca: client certificates require TLS; set tls_cert and tls_key, or \
                 tls_self_signed";
            return Err(Usage::new(why));
        }
        if self.client_crl.is_some() && self.client_ca.is_none() {
            let why = "client_crl: requires client_ca";
            return Err(Usage::new(why));
        }
        Ok(())
    }

    fn validate_other_apis(&self) -> Result<(), Usage> {
        let account = &self.aws_account;
        if account.len() != 12 || !account.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(Usage::new("aws_account: must have 12 digits"));
        }
        if self.other_apis_listen.is_some() && !self.other_apis {
            let why = "other_apis_listen: requires other_apis";
            return Err(Usage::new(why));
        }
        if let Some(url) = self.public_url.as_ref().filter(|url| !is_origin(url)) {
            return Err(Usage::new(format!(
                "public_url: {url:?} must be https://HOST or http://HOST:PORT, without a path"
            )));
        }
        Ok(())
    }
}

/// Refuses a setting that is given and out of range.
fn check_range<T>(key: &str, value: Option<T>, range: RangeInclusive<T>) -> Result<(), Usage>
where
    T: PartialOrd + Display,
{
    if value.is_none_or(|value| range.contains(&value)) {
        return Ok(());
    }
    let (least, most) = range.into_inner();
    Err(Usage::new(format!("{key}: must be {least} to {most}")))
}

/// Whether a text is an origin as browsers send it: a scheme, a lower-case host and a port, without
/// a path.
fn is_origin(text: &str) -> bool {
    let Ok(uri) = text.parse::<Uri>() else {
        return false;
    };
    let parts = (uri.scheme_str(), uri.authority());
    let is_whole = matches!(parts, (Some(scheme), Some(authority)) if text == format!("{scheme}://{authority}"));
    is_whole && !text.contains(['@', '*']) && text == text.to_ascii_lowercase()
}

/// Converts an error to a message with the file, the setting and the expected value.
fn describe(error: &figment::Error) -> Usage {
    let origin = error.origins().first();
    let source = origin.and_then(|origin| origin.metadata.source.as_ref());
    let file = source.map_or_else(String::new, |source| format!("{source}: "));
    let key = error.path.join(".");
    Usage::new(match &error.kind {
        Kind::UnknownField(key, known) => {
            format!(
                "{file}unknown setting {key:?}; expected one of {}",
                known.join(", ")
            )
        }
        kind if key.is_empty() => format!("{file}{kind}"),
        kind => format!("{file}{key}: {kind}"),
    })
}
