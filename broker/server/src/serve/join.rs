//! `serve --join`: completes the configuration with the settings of the cluster.

use std::sync::Arc;

use anyhow::anyhow;
use millrace_cli::failure::Usage;
use millrace_cluster::{Applicant, ClusterOptions, JoinCredentials};
use millrace_model::FormatVersion;
use millrace_trust::{PeerTls, Tokens};

use super::listeners::resolve;
use super::peers;
use crate::config::Config;

#[derive(Debug)]
struct OperatorTokens(Arc<Tokens>);

impl JoinCredentials for OperatorTokens {
    fn sign(&self, challenge: &[u8]) -> Vec<[u8; 32]> {
        self.0.sign(challenge)
    }
}

pub(super) fn credentials(tokens: Arc<Tokens>) -> Arc<dyn JoinCredentials> {
    Arc::new(OperatorTokens(tokens))
}

/// Sets the number and the groups of a node that joins, and makes `cluster` list it alone.
pub(super) async fn enrol(
    config: &mut Config,
    flag: Option<u64>,
    newest: FormatVersion,
) -> anyhow::Result<()> {
    let Some(member) = config.join.as_ref().map(ToString::to_string) else {
        return Ok(());
    };

    // In a configuration file, the default number stands for none.
    let mut node = flag;
    if node.is_none() && config.node != Config::default().node {
        node = Some(config.node);
    }

    let mut options = ClusterOptions::new(&config.data, config.node);
    options.peer_listen = resolve("peer_listen", &config.peer_listen)?;
    options.encryption.allow_plaintext = config.allow_plaintext_peers;
    if let Some(files) = config.peer_files()? {
        // Without a configured number, the node takes that of its certificate.
        let unusable = |why| anyhow!("peer_cert: {why}");
        node = node.or(files.nodes().map_err(unusable)?.first().copied());
        config.node = node.unwrap_or(config.node);
        let tls = PeerTls::load(config.node, files).map_err(unusable)?;
        options.encryption.guard = Some(peers::guard(Arc::new(tls)));
    }
    options.check_encryption().map_err(Usage::new)?;

    // A node that `cluster` lists has its number and its address from there.
    let listed = config.cluster.addresses().get(&config.node).cloned();
    let tokens = config
        .operator_tokens
        .as_deref()
        .map(Tokens::load)
        .transpose();
    let tokens = tokens.map_err(|why| anyhow!("operator_tokens: {why}"))?;
    let applicant = Applicant {
        member,
        node: if listed.is_some() {
            Some(config.node)
        } else {
            node
        },
        address: listed
            .clone()
            .unwrap_or_else(|| config.advertised().to_string()),
        shared_settings: Some(super::shared_settings::of(config)),
        encryption: options.encryption,
        credentials: tokens.map(Arc::new).map(credentials),
        format_version_max: newest,
    };
    if listed.is_some() && !millrace_cluster::must_join(&config.data, &applicant).await? {
        config.join = None;
        return Ok(());
    }

    let address = applicant.address.clone();
    // The log starts later, because traces need the node number.
    let on_wait = |reason: &str| eprintln!("cannot join yet, retrying for a minute: {reason}");
    let enrolment = millrace_cluster::enrol(&config.data, applicant, on_wait).await?;

    config.node = enrolment.node;
    config.groups = Some(enrolment.data_groups);
    config.cluster = format!("{}={address}", config.node)
        .parse()
        .map_err(|why| Usage::new(format!("advertise: {why}")))?;
    Ok(())
}
