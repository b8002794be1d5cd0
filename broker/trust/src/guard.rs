//! The addresses that the broker may send requests to. A user who configures a URL must not reach,
//! through the broker, the private services of its machine, network or cloud (server-side request
//! forgery).

use std::fmt;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use http::Uri;
use hyper_util::client::legacy::connect::dns::Name;
use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use tower_service::Service;

/// The IPv4 networks that are not public: special-purpose ranges (RFC 6890), and multicast.
const CLOSED_4: [Ipv4Net; 14] = [
    net4([0, 0, 0, 0], 8),
    net4([10, 0, 0, 0], 8),
    net4([100, 64, 0, 0], 10),
    net4([127, 0, 0, 0], 8),
    net4([169, 254, 0, 0], 16),
    net4([172, 16, 0, 0], 12),
    net4([192, 0, 0, 0], 24),
    net4([192, 0, 2, 0], 24),
    net4([192, 88, 99, 0], 24),
    net4([192, 168, 0, 0], 16),
    net4([198, 18, 0, 0], 15),
    net4([198, 51, 100, 0], 24),
    net4([203, 0, 113, 0], 24),
    net4([224, 0, 0, 0], 3),
];

/// The global unicast range of IPv6. Its addresses are public, except those in `CLOSED_6`: the
/// ranges for protocol assignments, tunnels and documentation.
const OPEN_6: Ipv6Net = net6([0x2000, 0], 3);
const CLOSED_6: [Ipv6Net; 4] = [
    net6([0x2001, 0], 23),
    net6([0x2001, 0xdb8], 32),
    net6([0x2002, 0], 16),
    net6([0x3fff, 0], 20),
];

/// Every address.
const ALL: [IpNet; 2] = [IpNet::V4(net4([0; 4], 0)), IpNet::V6(net6([0; 2], 0))];

/// Domains that never have a public address.
const PRIVATE_DOMAINS: [&str; 5] = [".localhost", ".localdomain", ".local", ".internal", ".arpa"];

/// How long a name is looked up before a proxy gets it. Behind a proxy, DNS often does not respond.
const LOOKUP_MAX: Duration = Duration::from_secs(2);

const fn net4(octets: [u8; 4], length: u8) -> Ipv4Net {
    let [a, b, c, d] = octets;
    Ipv4Net::new_assert(Ipv4Addr::new(a, b, c, d), length)
}

const fn net6(first: [u16; 2], length: u8) -> Ipv6Net {
    Ipv6Net::new_assert(Ipv6Addr::new(first[0], first[1], 0, 0, 0, 0, 0, 0), length)
}

/// A DNS resolver that returns only the addresses that requests may go to. The connection uses
/// exactly the checked addresses, so a later change of the DNS record cannot bypass the check.
#[derive(Clone, Debug)]
pub struct Guard {
    /// Networks that requests may go to although they are not public.
    allowed: Arc<[IpNet]>,
    /// The name of the setting that allows more networks. Error messages mention it.
    setting: &'static str,
}

/// An address that requests may not go to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Closed {
    address: IpAddr,
    setting: &'static str,
}

impl fmt::Display for Closed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { address, setting } = self;
        write!(
            f,
            "{address} is not a public address; allow it with {setting}"
        )
    }
}

impl Guard {
    /// Lets requests go to public addresses and to the networks in `allowed`. `setting` is the name
    /// of the setting that lists these networks.
    #[must_use]
    pub fn new(allowed: Vec<IpNet>, setting: &'static str) -> Self {
        let allowed = allowed.into();
        Self { allowed, setting }
    }

    /// Lets requests go anywhere: for URLs that the operator gives.
    #[must_use]
    pub fn allowing_all() -> Self {
        Self::new(ALL.to_vec(), "")
    }

    /// Refuses a URL whose host is an IP address that requests may not go to. Such a host never
    /// reaches the resolver, so it needs this check. A host name passes here, and is checked when
    /// it is resolved.
    ///
    /// # Errors
    /// `Closed`, with the refused address.
    pub fn check(&self, url: &Uri) -> Result<(), Closed> {
        let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
        match host.parse() {
            Ok(address) => self.check_address(address),
            Err(_) => Ok(()),
        }
    }

    /// Checks the host name of a URL that a proxy will resolve, as far as this machine can tell.
    /// The proxy may find other addresses, and decides about names that only it can resolve.
    pub(crate) async fn check_for_proxy(&self, url: &Uri) -> Result<(), String> {
        let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
        if ALL.iter().all(|network| self.allowed.contains(network)) {
            return Ok(());
        }

        // A lookup that fails or times out gives no addresses.
        let lookup = tokio::time::timeout(LOOKUP_MAX, tokio::net::lookup_host((host, 0))).await;
        let addresses: Vec<IpAddr> = match lookup {
            Ok(Ok(resolved)) => resolved.map(|address| address.ip()).collect(),
            Ok(Err(_)) | Err(_) => Vec::new(),
        };
        self.check_name(host, &addresses)
    }

    /// All addresses must be allowed, since the proxy chooses among them.
    fn check_name(&self, host: &str, addresses: &[IpAddr]) -> Result<(), String> {
        if addresses.is_empty() && !may_be_public(host) {
            return Err(format!(
                "{host} is not a public name, and the broker cannot resolve it to check its address"
            ));
        }
        let checked = addresses
            .iter()
            .try_for_each(|address| self.check_address(*address));
        checked.map_err(|closed| closed.to_string())
    }

    fn check_address(&self, address: IpAddr) -> Result<(), Closed> {
        let address = address.to_canonical();
        let is_allowed = self
            .allowed
            .iter()
            .any(|network| network.contains(&address));
        if is_allowed || is_public(address) {
            Ok(())
        } else {
            let setting = self.setting;
            Err(Closed { address, setting })
        }
    }
}

/// Whether a name can be in the public DNS. A proxy would complete a single label with its own
/// domain, and read one that ends in a number as an address.
fn may_be_public(host: &str) -> bool {
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    let Some((_, top_level)) = host.rsplit_once('.') else {
        return false;
    };
    top_level.starts_with(|first: char| first.is_ascii_alphabetic())
        && !PRIVATE_DOMAINS.iter().any(|domain| host.ends_with(domain))
}

fn is_public(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => !CLOSED_4.iter().any(|network| network.contains(&address)),
        IpAddr::V6(address) => {
            OPEN_6.contains(&address) && !CLOSED_6.iter().any(|network| network.contains(&address))
        }
    }
}

impl Service<Name> for Guard {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, host: Name) -> Self::Future {
        let guard = self.clone();
        Box::pin(async move {
            let mut allowed = Vec::new();
            let mut last_refusal = None;
            for address in tokio::net::lookup_host((host.as_str(), 0)).await? {
                match guard.check_address(address.ip()) {
                    Ok(()) => allowed.push(address),
                    Err(refusal) => last_refusal = Some(refusal),
                }
            }

            if allowed.is_empty()
                && let Some(refusal) = last_refusal
            {
                return Err(io::Error::new(
                    ErrorKind::PermissionDenied,
                    refusal.to_string(),
                ));
            }
            Ok(allowed.into_iter())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_public_addresses_are_open_unless_allowed() {
        let guard = Guard::new(Vec::new(), "x");
        let is_open = |guard: &Guard, url: &str| guard.check(&url.parse().expect("a URL")).is_ok();
        for open in [
            "https://93.184.215.14/x",
            "https://[2606:2800:21f:cb07::1]",
            "https://example.com",
            "http://172.32.0.1",
        ] {
            assert!(is_open(&guard, open), "{open}");
        }
        let closed = [
            "http://127.0.0.1:7440/v1/queues",
            "http://169.254.169.254/latest/meta-data",
            "http://10.1.2.3",
            "http://100.64.0.1",
            "http://172.31.255.255",
            "http://192.168.1.1",
            "http://0.0.0.0",
            "http://255.255.255.255",
            "http://[::1]",
            "http://[::ffff:127.0.0.1]",
            "http://[64:ff9b::7f00:1]",
            "http://[2002:7f00:1::]",
            "http://[fd00::1]",
            "http://[fe80::1]",
        ];
        for closed in closed {
            assert!(!is_open(&guard, closed), "{closed}");
        }
        let guard = Guard::new(vec!["127.0.0.0/8".parse().expect("a network")], "x");
        assert!(
            is_open(&guard, "http://127.0.0.1") && is_open(&guard, "http://[::ffff:127.0.0.1]")
        );
        assert!(!is_open(&guard, "http://10.0.0.1"));
    }

    #[test]
    fn a_proxy_gets_no_name_that_is_known_to_be_private() {
        let guard = Guard::new(Vec::new(), "x");
        let (public, private) = ([93, 184, 215, 14].into(), [10, 0, 0, 1].into());
        assert!(guard.check_name("example.com", &[public]).is_ok());
        assert!(guard.check_name("example.com", &[public, private]).is_err());
        assert!(guard.check_name("example.com", &[]).is_ok());
        for name in [
            "wiki",
            "wiki.",
            "a.LOCALHOST.",
            "db.internal",
            "10.1.",
            "0xa.0x1",
        ] {
            assert!(guard.check_name(name, &[]).is_err(), "{name}");
        }
    }

    #[tokio::test]
    async fn names_are_judged_by_their_addresses() {
        let name = || "localhost".parse().expect("a name");
        let refused = Guard::new(Vec::new(), "x").call(name()).await;
        let refused = refused.expect_err("the machine itself").to_string();
        assert!(refused.contains("not a public address"), "{refused}");
        let all = vec![
            "127.0.0.0/8".parse().expect("a network"),
            "::1/128".parse().expect("a network"),
        ];
        let found = Guard::new(all, "x").call(name()).await.expect("allowed");
        assert!(found.count() > 0);
    }
}
