//! The list of a cluster's initial members.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use millrace_cli::client::address::{Member, member};
use serde::{Deserialize, Serialize};

/// Members of a cluster with their peer addresses, written `1=HOST:PORT,2=HOST:PORT`.
///
/// Each node has one number, from 1, and one address with a port; the empty text is the empty list.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Members(BTreeMap<u64, String>);

impl Members {
    /// The members with their addresses.
    pub(crate) fn addresses(&self) -> &BTreeMap<u64, String> {
        &self.0
    }

    /// Whether the list is empty, as for a single node.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether this node is among them.
    pub(crate) fn contains(&self, node: u64) -> bool {
        self.0.contains_key(&node)
    }
}

impl FromStr for Members {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut members = BTreeMap::new();
        for part in text
            .split(',')
            .map(str::trim)
            .filter(|part| !part.is_empty())
        {
            let Member { node, address } = member(part)?;
            // In Kubernetes, all pods share one template, which ends with the pod itself.
            let known = members.entry(node).or_insert_with(|| address.clone());
            if *known != address {
                return Err(format!("node {node} has two addresses"));
            }
        }
        Ok(Self(members))
    }
}

impl TryFrom<String> for Members {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Members> for String {
    fn from(members: Members) -> Self {
        members.to_string()
    }
}

impl fmt::Display for Members {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts: Vec<String> = self
            .0
            .iter()
            .map(|(node, address)| format!("{node}={address}"))
            .collect();
        f.write_str(&parts.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_read_and_written_in_the_order_of_nodes() {
        let members: Members = "2=b:2, 1=[::1]:1,3=localhost:3".parse().expect("valid");
        assert_eq!(members.to_string(), "1=[::1]:1,2=b:2,3=localhost:3");
        let twice: Members = "1=a:1,2=b:2,1=a:1".parse().expect("the same");
        assert_eq!(twice.to_string(), "1=a:1,2=b:2");
        assert_eq!("".parse::<Members>().map(|m| m.is_empty()), Ok(true));
    }

    #[test]
    fn a_list_with_a_wrong_member_or_two_addresses_of_one_is_refused() {
        for text in ["1=a:1,2=b", "1=a:1,1=b:1"] {
            assert!(text.parse::<Members>().is_err(), "{text}");
        }
    }
}
