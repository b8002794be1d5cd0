//! Joining a cluster through the peer address of any member.
//!
//! Before its data directory exists, a new node *enrols*: it learns its number and the cluster's
//! settings. Once it listens for peers, it asks the member to add it.

mod settings;
mod sponsor;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_model::ports::ChangeError;
use millrace_model::{BoxFuture, Fault, FormatVersion};
use millrace_transport::{ConnectError, Connection, Encryption};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::membership::handshake::FOREIGN_HELLO;
use crate::membership::identity;
use crate::node::Node;
use crate::options::{JoinCredentials, SharedSettings};
use crate::peer::message::{self, Verb};

pub(crate) use sponsor::JoinHandler;

/// The hello of a node that is not a member yet. The welcome is a random challenge.
pub(crate) const HELLO: &[u8] = b"MILLJOIN";
const RETRY: Duration = Duration::from_secs(1);
const RESPONSE_MAX: Duration = Duration::from_secs(30);
/// How long enrolment waits for an unavailable cluster.
const ENROL_MAX: Duration = Duration::from_secs(60);

/// How long a founder waits to learn whether its cluster has formed without it.
const PROBE_MAX: Duration = Duration::from_secs(3);

/// A node that wants to join a cluster.
#[derive(Debug)]
pub struct Applicant {
    /// The peer address of a member.
    pub member: String,
    /// The node's own number, if it has one.
    pub node: Option<u64>,
    /// See [`crate::ClusterOptions::encryption`].
    pub encryption: Encryption,
    /// See [`crate::ClusterOptions::credentials`].
    pub credentials: Option<Arc<dyn JoinCredentials>>,
    /// See [`crate::ClusterOptions::shared_settings`].
    pub shared_settings: Option<Arc<dyn SharedSettings>>,
    /// The node's own peer address.
    pub address: String,
    /// The newest format that the node supports.
    pub format_version_max: FormatVersion,
}

/// The settings with which a joining node must start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Enrolment {
    /// See [`crate::ClusterOptions::node`].
    pub node: u64,
    /// See [`crate::ClusterOptions::data_groups`].
    pub data_groups: u32,
}

#[derive(Serialize, Deserialize)]
struct Application {
    signatures: Vec<[u8; 32]>,
    format_version_max: FormatVersion,
    node: Option<u64>,
    /// The node's peer address, once it is ready to be added.
    address: Option<String>,
}

/// Gets a node's number from its data directory `dir`, or from the cluster if the node is new.
/// `on_wait` gets the reason if the cluster is unavailable at first.
///
/// # Errors
/// A [`Fault`] if the cluster refuses the node, or is unavailable for a minute.
pub fn enrol(
    dir: &Path,
    mut applicant: Applicant,
    on_wait: fn(&str),
) -> BoxFuture<'_, Result<Enrolment, Fault>> {
    Box::pin(async move {
        if let Some(stored) = identity::stored(dir, applicant.format_version_max)? {
            let node = *applicant.node.get_or_insert(stored.node);
            if stored.cluster.is_some() || stored.is_joining {
                return Ok(Enrolment {
                    node,
                    data_groups: stored.data_groups,
                });
            }
        }

        let deadline = Instant::now() + ENROL_MAX;
        let mut has_warned = false;
        loop {
            match applicant.apply(None).await {
                Err(ChangeError::Unavailable(reason)) if Instant::now() < deadline => {
                    if !has_warned {
                        on_wait(&reason);
                        has_warned = true;
                    }
                    sleep(RETRY).await;
                }
                result => {
                    return result.map_err(|error| {
                        Fault::new(&format!("join the cluster at {}", applicant.member), error)
                    });
                }
            }
        }
    })
}

/// Whether a node that is also listed as a founder must join instead: it has no cluster yet, and
/// the member's cluster has formed without it, for example by a restore.
///
/// # Errors
/// A [`Fault`] if the identity in `dir` cannot be read, or that cluster refuses the node.
pub fn must_join<'a>(
    dir: &'a Path,
    applicant: &'a Applicant,
) -> BoxFuture<'a, Result<bool, Fault>> {
    Box::pin(async move {
        match identity::stored(dir, applicant.format_version_max)? {
            Some(stored) if stored.is_joining || stored.cluster.is_some() => Ok(stored.is_joining),
            _ if applicant.member == applicant.address => Ok(false),
            _ => match tokio::time::timeout(PROBE_MAX, applicant.apply(None)).await {
                Ok(Err(error @ ChangeError::Unreachable(_))) => Err(Fault::new(
                    &format!("join the cluster at {}", applicant.member),
                    error,
                )),
                result => Ok(matches!(result, Ok(Ok(_)))),
            },
        }
    })
}

/// Asks to be added until that succeeds. The reason for a failure shows at `/readyz`.
pub(crate) async fn run(node: Arc<Node>) {
    let options = node.options();
    let (Some(member), Some(address)) = (&options.join, options.members.get(&options.node)) else {
        return;
    };

    let applicant = Applicant {
        member: member.clone(),
        node: Some(options.node),
        encryption: options.encryption.clone(),
        credentials: options.credentials.clone(),
        shared_settings: options.shared_settings.clone(),
        address: address.clone(),
        format_version_max: options.format_version_max,
    };

    while let Err(error) = applicant.apply(Some(address.clone())).await {
        node.membership()
            .object(0, &format!("cannot join through {member}: {error}"));
        sleep(RETRY).await;
    }

    // Until the leader has made contact, a restart needs the flag to keep its number.
    let _ = node
        .membership()
        .own
        .cluster()
        .wait_for(Option::is_some)
        .await;
    while let Err(fault) = node
        .membership()
        .own
        .update(|identity| identity.is_joining = false)
    {
        node.membership().object(0, &fault.to_string());
        sleep(RETRY).await;
    }
}

impl Applicant {
    async fn apply(&self, address: Option<String>) -> Result<Enrolment, ChangeError> {
        let greeted =
            millrace_transport::greet(&self.member, 0, Bytes::from_static(HELLO), &self.encryption);
        let greeted = greeted.await.map_err(|error| match error {
            ConnectError::Io(error) => ChangeError::Unavailable(format!(
                "{error}; is this the peer address of a running member?"
            )),
            ConnectError::Refused(reason) if reason == FOREIGN_HELLO => ChangeError::Conflict(
                "its version does not support --join: upgrade the cluster first".to_owned(),
            ),
            ConnectError::Refused(reason) => ChangeError::Conflict(reason),
        })?;

        let signatures = self
            .credentials
            .as_ref()
            .map(|credentials| credentials.sign(&greeted.welcome));
        let application = Application {
            signatures: signatures.unwrap_or_default(),
            format_version_max: self.format_version_max,
            node: self.node,
            address,
        };
        let details = settings::Details {
            address: self.address.clone(),
            settings: settings::sign(self.shared_settings.as_deref(), &greeted.welcome),
        };

        let connection = Connection::start(greeted);
        let deadline = Instant::now() + RESPONSE_MAX;
        let response = async {
            let parts = vec![message::head(&application), message::head(&details)];
            let mut sent = connection
                .send(Verb::Request as u8, parts, deadline)
                .await
                .ok()?;
            Some(message::open(&sent.response(deadline).await.ok()?).ok()?.0)
        };
        response.await.unwrap_or_else(|| {
            Err(ChangeError::Unavailable(
                "the member did not respond".to_owned(),
            ))
        })
    }
}
