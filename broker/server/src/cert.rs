//! `millrace cert`: creates and inspects the certificates of nodes and users.

mod user;

use std::collections::BTreeMap;
use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, anyhow};
use clap::Subcommand;
use jiff::Timestamp;
use millrace_cli::output::Output;
use millrace_model::Name;
use millrace_trust::{Authority, Certificate, certificates, new_key, pem};
use serde_json::{Value, json};

use crate::output::OutputArg;
use crate::secret;

/// The validity of a CA certificate.
const AUTHORITY_VALID: Duration = Duration::from_secs(3_650 * 24 * 3_600);

/// The validity of a node's certificate.
const NODE_VALID: Duration = Duration::from_secs(365 * 24 * 3_600);

/// A certificate that expires within this time is renewed.
const RENEW_FROM: Duration = Duration::from_secs(30 * 24 * 3_600);

/// The loopback names, which every node's certificate has.
const LOCAL: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// What can be done with certificates.
#[derive(Debug, Subcommand)]
pub(crate) enum CertCommand {
    /// Create the certificates and secrets that the nodes of a cluster need
    ///
    /// Run it again to add a node or a host name, or to renew certificates in the last 30 days of
    /// their one-year validity. It creates only what is missing and never replaces a key.
    Cluster {
        /// Output directory; created if missing
        dir: PathBuf,
        /// Node number and the host name or address that clients connect to; repeatable
        #[arg(long = "node", value_name = "N=HOST", required = true, value_parser = node)]
        nodes: Vec<(u64, String)>,
        #[command(flatten)]
        output: OutputArg,
    },
    /// Create a client certificate that a user can use instead of a token
    ///
    /// The broker accepts it when started with --client-ca. As with tokens, the user's policies
    /// determine the permissions: see `millrace user create`. Run it again in the last tenth of the
    /// validity period to renew.
    User {
        /// Output directory; created if missing
        dir: PathBuf,
        /// Name of the user
        name: Name,
        /// Validity in days, 1 to 3650
        #[arg(long, value_name = "N", default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=3_650))]
        days: u32,
        #[command(flatten)]
        output: OutputArg,
    },
    /// Revoke a user's client certificate
    ///
    /// Copy the revocation list to all nodes. Brokers started with --client-crl reload it within 10
    /// s. `millrace cert user` issues a new certificate.
    Revoke {
        /// Directory created by `cert user`
        dir: PathBuf,
        /// Name of the user
        name: Name,
        #[command(flatten)]
        output: OutputArg,
    },
    /// Show names, issuer and validity of the certificates in a file
    Show {
        /// Certificate file (PEM)
        file: PathBuf,
        #[command(flatten)]
        output: OutputArg,
    },
}

impl CertCommand {
    /// Runs the command.
    ///
    /// # Errors
    /// When a file cannot be read, written or used.
    pub(crate) fn run(self) -> Result<()> {
        match self {
            Self::Cluster { dir, nodes, output } => {
                let mut hosts = BTreeMap::<u64, Vec<String>>::new();
                for (node, host) in nodes {
                    hosts.entry(node).or_default().push(host);
                }
                make(&dir, &hosts, output.into())
            }
            Self::User {
                dir,
                name,
                days,
                output,
            } => user::make(&dir, &name, days, output.into()),
            Self::Revoke { dir, name, output } => user::revoke(&dir, &name, output.into()),
            Self::Show { file, output } => show(&file, output.into()),
        }
    }
}

/// Reads `N=HOST`.
fn node(text: &str) -> Result<(u64, String), String> {
    let (node, host) = text
        .split_once('=')
        .ok_or("start with the node number and `=`, such as 1=localhost")?;
    let node = node.trim().parse().unwrap_or(0);
    if node == 0 {
        return Err("nodes are numbered from 1".to_owned());
    }
    let host = host.trim().trim_matches(['[', ']']);
    let is_address = host.parse::<IpAddr>().is_ok();
    if !is_address && host.contains(':') {
        return Err("give the host without a port, such as 1=localhost".to_owned());
    }
    let is_letter = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
    if !is_address && (host.is_empty() || !host.chars().all(is_letter)) {
        return Err(format!("`{host}` is not a valid host name or IP address"));
    }
    Ok((node, host.to_owned()))
}

fn show(file: &Path, output: Output) -> Result<()> {
    let found = certificates(file).map_err(|why| anyhow!(why))?;
    let found: Vec<Value> = found.iter().map(object).collect();
    let columns = ["subject", "names", "issuer", "valid_from", "valid_until"];
    output.rows(
        &json!({ "certificates": found }),
        "certificates",
        &columns,
        "",
    )
}

fn object(certificate: &Certificate) -> Value {
    let names = [&certificate.names[..], &certificate.uris].concat();
    json!({
        "names": names,
        "subject": certificate.subject,
        "issuer": certificate.issuer,
        "valid_from": time(certificate.begins),
        "valid_until": time(certificate.expires),
    })
}

fn time(seconds: u64) -> Option<String> {
    let time = Timestamp::from_second(i64::try_from(seconds).ok()?);
    Some(time.ok()?.to_string())
}

/// Creates the missing files of a CA and its nodes.
fn make(dir: &Path, nodes: &BTreeMap<u64, Vec<String>>, output: Output) -> Result<()> {
    fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    let authority = authority(dir)?;
    let mut made = Vec::new();
    for (node, hosts) in nodes {
        let [certificate, key] = files(dir, *node);
        let is_new = certify(&authority, dir, *node, hosts)?;
        made.push(json!({
            "node": node,
            "certificate": certificate,
            "key": key,
            "new": is_new,
        }));
    }
    let tokens = dir.join("operator-token");
    secret::create_token(&tokens)?;
    let shared = dir.join("shared-secrets");
    secret::create_token(&shared)?;
    let json = json!({
        "authority": dir.join("ca.pem"),
        "operator_tokens": tokens,
        "shared_secrets": shared,
        "nodes": made,
    });
    let first = nodes.keys().next().copied().unwrap_or(1);
    output.done(&next_steps(dir, &made, first), &json)
}

/// The next steps after new certificates.
fn next_steps(dir: &Path, made: &[Value], first: u64) -> String {
    let mut summary = String::new();
    for (is_new, action) in [
        (true, "Created a certificate for"),
        (false, "Kept the certificate of"),
    ] {
        let nodes = made.iter().filter(|node| node["new"] == is_new);
        let numbers = Vec::from_iter(nodes.map(|node| node["node"].to_string()));
        if !numbers.is_empty() {
            summary += &format!("{action} node {}. ", numbers.join(", "));
        }
    }

    let [certificate, key] = files(dir, first);
    format!(
        "{summary}Node N needs ca.pem, node-N.pem, node-N-key.pem, operator-token and \
         shared-secrets.\n\
         Store ca-key.pem separately: anyone who has it can issue node certificates.\n\
         Start node {first} with these flags, in addition to its others:\n  \
         millrace serve --node {first} --peer-cert {} --peer-key {} --peer-ca {} \
         --operator-tokens {} --shared-secrets {}",
        certificate.display(),
        key.display(),
        dir.join("ca.pem").display(),
        dir.join("operator-token").display(),
        dir.join("shared-secrets").display(),
    )
}

/// Certificate and key of a node.
fn files(dir: &Path, node: u64) -> [PathBuf; 2] {
    ["", "-key"].map(|what| dir.join(format!("node-{node}{what}.pem")))
}

/// Loads the directory's CA, or creates one.
fn authority(dir: &Path) -> Result<Authority> {
    let certificate = dir.join("ca.pem");
    let key = dir.join("ca-key.pem");
    if !certificate.exists() {
        let until = SystemTime::now() + AUTHORITY_VALID;
        let made = Authority::certificate(&key_of(&key)?, until).map_err(|why| anyhow!(why))?;
        write(&certificate, &made)?;
    }

    let key = pem::read_key(&key).map_err(|why| anyhow!("cannot read the CA key: {why}"))?;
    Authority::load(&certificate, &key).map_err(|why| anyhow!(why))
}

/// Issues a node's certificate, unless it has a valid one. Returns whether it issued one.
fn certify(authority: &Authority, dir: &Path, node: u64, hosts: &[String]) -> Result<bool> {
    let [certificate, key] = files(dir, node);
    let mut names = hosts.to_vec();
    names.extend(LOCAL.map(str::to_owned));
    names.sort();
    names.dedup();

    let is_valid = is_valid_until(dir, &certificate, SystemTime::now() + RENEW_FROM);
    if is_valid && has_names(&certificate, &names) {
        return Ok(false);
    }

    let until = SystemTime::now() + NODE_VALID;
    let made = authority.certify(node, &names, &key_of(&key)?, until);
    write(&certificate, &made.map_err(|why| anyhow!(why))?)?;
    Ok(true)
}

/// Whether a file has a certificate of this CA that is still valid at `until`.
fn is_valid_until(dir: &Path, file: &Path, until: SystemTime) -> bool {
    let Ok(chain) = certificates(file) else {
        return false;
    };
    let Some(certificate) = chain.first() else {
        return false;
    };
    let authorities = certificates(&dir.join("ca.pem")).unwrap_or_default();

    let expires = SystemTime::UNIX_EPOCH + Duration::from_secs(certificate.expires);
    authorities
        .iter()
        .any(|authority| authority.subject == certificate.issuer)
        && until < expires
}

fn has_names(file: &Path, names: &[String]) -> bool {
    let own = certificates(file).unwrap_or_default();
    let own = own.first().map_or(&[][..], |own| &own.names);
    names.iter().all(|name| own.contains(name))
}

/// Reads a key file, or creates it if it is missing. A key is never replaced.
fn key_of(file: &Path) -> Result<String> {
    if file.exists() {
        return pem::read_key(file).map_err(|why| anyhow!(why));
    }
    let key = new_key().map_err(|why| anyhow!(why))?;
    secret::create(file, &key).with_context(|| format!("cannot write {}", file.display()))?;
    Ok(key)
}

fn write(file: &Path, text: &str) -> Result<()> {
    fs::write(file, text).with_context(|| format!("cannot write {}", file.display()))
}
