//! The handshake of a peer connection.
//!
//! The connecting node sends a *hello*, and its peer responds with a *welcome* or a refusal. The
//! hello begins with a header whose layout never changes (magic and versions), so that a newer or
//! foreign peer gets a response that it can read. Later versions append their new fields, and older
//! versions ignore these bytes.

use std::collections::BTreeMap;
use std::io;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use millrace_model::FormatVersion;
use millrace_transport::{ConnectError, Encryption, GreetedStream};
use serde::{Deserialize, Serialize};

use crate::raft::types::{ClusterId, Incarnation};

/// Begins every hello.
const MAGIC: [u8; 8] = *b"MILLRACE";
/// The refusal of any other hello.
pub(crate) const FOREIGN_HELLO: &str = "this is the peer port of a millrace node";

/// The purpose of a connection. Each purpose has its own connection, so that one kind of traffic
/// never waits behind another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) enum Purpose {
    /// Heartbeats, votes and transfers of leadership: small messages that must not be delayed.
    Control,
    /// Entries of the log.
    Entries,
    /// Snapshots.
    Snapshots,
    /// Requests of clients.
    Requests,
    /// Identifies a peer before the cluster is formed, or before a node is added.
    Greeting,
}

/// The format versions that a node supports and uses. Part of the hello and of the welcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FormatRange {
    /// The oldest format that the node reads and writes.
    pub(crate) min: FormatVersion,
    /// The newest format that the node reads and writes.
    pub(crate) max: FormatVersion,
    /// The newest format that the node's data may hold, as recorded in its identity file.
    pub(crate) recorded: FormatVersion,
    /// The version of the cluster, as the node has applied it.
    pub(crate) cluster: FormatVersion,
}

impl FormatRange {
    /// The oldest format that this node still speaks. A peer must support it or a newer one.
    pub(crate) fn oldest(&self) -> FormatVersion {
        self.min.max(self.cluster)
    }

    /// The format that a new member must support at least.
    pub(crate) fn needed(&self) -> FormatVersion {
        self.oldest().max(self.recorded)
    }
}

/// The first frame of a connection: the node that connects, and the node that it expects to reach.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Hello {
    pub(crate) from: u64,
    pub(crate) incarnation: Incarnation,
    pub(crate) to: u64,
    /// The incarnation that the sender expects the receiver to have; `None` if it knows none.
    pub(crate) to_incarnation: Option<Incarnation>,
    pub(crate) cluster: Option<ClusterId>,
    pub(crate) purpose: Purpose,
    /// The numbers and addresses of the initial members, as configured on the sender.
    pub(crate) list: BTreeMap<u64, String>,
    pub(crate) data_groups: u32,
    /// The format versions of the sender.
    pub(crate) versions: FormatRange,
}

/// The response to an accepted hello. It describes the responding node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Welcome {
    pub(crate) node: u64,
    pub(crate) incarnation: Incarnation,
    pub(crate) cluster: Option<ClusterId>,
    /// The format versions of the responding node.
    pub(crate) versions: FormatRange,
}

/// The reason why a connection was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub(crate) struct Refused {
    /// A message for the peer's log.
    pub(crate) reason: String,
}

impl Refused {
    pub(crate) fn new(reason: impl Into<String>) -> Self {
        let reason = reason.into();
        Self { reason }
    }
}

fn encode_hello(hello: &Hello) -> Bytes {
    let mut body = BytesMut::new();
    body.put_slice(&MAGIC);
    body.put_u16_le(hello.versions.oldest().0);
    body.put_u16_le(hello.versions.max.0);
    let rest = postcard::to_vec(hello).expect("a hello has a binary form");
    body.put_slice(&rest);
    body.freeze()
}

/// Reads a hello. `own` has the versions of this node, which received it.
///
/// # Errors
/// [`Refused`] for another protocol, incompatible versions, or a malformed hello.
pub(crate) fn decode_hello(body: &[u8], own: &FormatRange) -> Result<Hello, Refused> {
    let after_magic = body.strip_prefix(&MAGIC).filter(|rest| rest.len() >= 4);
    let Some(mut rest) = after_magic else {
        return Err(Refused::new(FOREIGN_HELLO));
    };

    let oldest = rest.get_u16_le();
    let newest = rest.get_u16_le();
    check_versions(FormatVersion(oldest), FormatVersion(newest), own)?;
    postcard::from_bytes(rest).map_err(|error| Refused::new(format!("malformed hello: {error}")))
}

/// Checks that a peer that speaks the formats `oldest` to `newest` can talk to this node.
fn check_versions(
    oldest: FormatVersion,
    newest: FormatVersion,
    own: &FormatRange,
) -> Result<(), Refused> {
    if newest < own.oldest() {
        let reason = format!(
            "the cluster has format version {}, the peer supports up to {newest}: start the newer broker there",
            own.oldest()
        );
        return Err(Refused::new(reason));
    }
    if oldest > own.max {
        let reason = format!(
            "this node supports formats up to {}, the peer supports {oldest} to {newest}: start \
             the newer broker here",
            own.max
        );
        return Err(Refused::new(reason));
    }
    Ok(())
}

/// Encodes the response to an accepted hello.
pub(crate) fn encode_welcome(welcome: &Welcome) -> Bytes {
    let body = postcard::to_vec(welcome);
    body.expect("answers have a binary form").into()
}

/// Connects to `address` and performs the handshake.
///
/// # Errors
/// [`ConnectError`], also if a node other than the expected one responds.
pub(crate) async fn greet(
    address: &str,
    hello: &Hello,
    encryption: &Encryption,
) -> Result<(GreetedStream, Welcome), ConnectError> {
    let text = encode_hello(hello);
    let greeted = millrace_transport::greet(address, hello.to, text, encryption).await?;
    let nonsense = |error| {
        io::Error::new(
            io::ErrorKind::InvalidData,
            format!("malformed welcome: {error}"),
        )
    };
    let welcome = postcard::from_bytes(&greeted.welcome).map_err(nonsense)?;
    check_answer(hello, &welcome).map_err(ConnectError::Refused)?;
    Ok((greeted, welcome))
}

/// Checks that the welcome comes from the expected node and incarnation, because an address may
/// lead to another node. The peer also checks the hello.
fn check_answer(hello: &Hello, welcome: &Welcome) -> Result<(), String> {
    if welcome.node != hello.to {
        return Err(format!(
            "node {} responded instead of node {}",
            welcome.node, hello.to
        ));
    }
    match hello.to_incarnation {
        Some(known) if known != welcome.incarnation => Err(replaced(hello.to)),
        _ => Ok(()),
    }
}

/// The error message for a node that returned with another incarnation.
pub(crate) fn replaced(node: u64) -> String {
    format!(
        "node {node} is known with other data: its disk was replaced; run `millrace cluster \
         replace {node}=HOST:PORT` to resynchronize it"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn versions(max: u16, cluster: u16) -> FormatRange {
        FormatRange {
            max: FormatVersion(max),
            recorded: FormatVersion(cluster),
            cluster: FormatVersion(cluster),
            ..FormatRange::default()
        }
    }

    fn hello(versions: FormatRange) -> Hello {
        Hello {
            from: 1,
            incarnation: Incarnation::new(),
            to: 2,
            to_incarnation: None,
            cluster: None,
            purpose: Purpose::Greeting,
            list: BTreeMap::from([(1, "a:1".to_owned())]),
            data_groups: 1,
            versions,
        }
    }

    fn refused(body: &[u8], own: FormatRange) -> String {
        decode_hello(body, &own).expect_err("refused").reason
    }

    #[test]
    fn the_handshake_rejects_other_protocols_and_versions_with_the_reason() {
        let (own, hello) = (versions(2, 1), hello(versions(2, 1)));
        let body = encode_hello(&hello);
        assert_eq!(decode_hello(&body, &own), Ok(hello));
        assert!(refused(b"GET / HTTP/1.1\r\n\r\n", own).contains("peer port"));
        assert!(refused(b"MILLRACE", own).contains("peer port"));
        let mut newer = body.to_vec();
        newer[8..12].copy_from_slice(&[9, 0, 12, 0]);
        assert!(refused(&newer, own).contains("9 to 12"));
        for cut in 12..body.len() {
            assert!(decode_hello(&body[..cut], &own).is_err(), "cut at {cut}");
        }
    }

    #[test]
    fn the_handshake_skips_fields_that_a_later_version_appends() {
        let own = hello(versions(2, 1));
        let body = [&encode_hello(&own)[..], b"more"].concat();
        assert_eq!(body[..12], *b"MILLRACE\x01\0\x02\0");
        assert_eq!(decode_hello(&body, &versions(2, 1)), Ok(own));
    }

    #[test]
    fn in_a_newer_cluster_both_sides_refuse_an_older_broker() {
        let old = encode_hello(&hello(FormatRange::default()));
        let said = refused(&old, versions(2, 2));
        assert!(
            said.contains("format version 2, the peer supports up to 1"),
            "{said}"
        );
        let new = encode_hello(&hello(versions(2, 2)));
        let said = refused(&new, FormatRange::default());
        assert!(said.contains("formats up to 1"), "{said}");
        assert!(said.contains("start the newer broker here"), "{said}");
        assert!(
            decode_hello(&new, &versions(2, 1)).is_ok(),
            "it is behind, and will follow"
        );
    }
}
