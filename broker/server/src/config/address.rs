//! The addresses that a broker listens on.

use std::fmt;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, ToSocketAddrs as _};
use std::str::FromStr;

use millrace_cli::client::address::host_and_port;
use serde::{Deserialize, Serialize};

/// An address to listen on, written `HOST:PORT`. The host is an IP address or a name such as
/// `localhost`. An empty host, as in `:7440`, means all IPv4 interfaces. Port 0 picks a free port.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct ListenAddress {
    /// Without the brackets of an IPv6 address.
    host: String,
    port: u16,
}

impl ListenAddress {
    /// Returns `127.0.0.1:port`.
    pub(crate) fn local(port: u16) -> Self {
        Self {
            host: Ipv4Addr::LOCALHOST.to_string(),
            port,
        }
    }

    /// Whether another node could connect to this address as it is written.
    pub(crate) fn is_specific(&self) -> bool {
        let is_wildcard = self
            .host
            .parse::<std::net::IpAddr>()
            .is_ok_and(|address| address.is_unspecified());
        !self.host.is_empty() && !is_wildcard && !self.is_any_port()
    }

    /// Whether the operating system chooses the port.
    pub(crate) fn is_any_port(&self) -> bool {
        self.port == 0
    }

    /// Returns the address to bind, and blocks during the DNS lookup. IPv4 is preferred, because
    /// clients connect to 127.0.0.1 by default, and `localhost` often resolves to `::1` first.
    ///
    /// # Errors
    /// When the host name cannot be resolved.
    pub(crate) fn resolve(&self) -> io::Result<SocketAddr> {
        if self.host.is_empty() {
            return Ok(SocketAddr::from((Ipv4Addr::UNSPECIFIED, self.port)));
        }
        let addresses = (self.host.as_str(), self.port).to_socket_addrs()?;
        let first = addresses.min_by_key(SocketAddr::is_ipv6);
        first
            .ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "the host name did not resolve"))
    }
}

impl FromStr for ListenAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (host, port) = host_and_port(text)?;
        Ok(Self {
            host: host.to_owned(),
            port,
        })
    }
}

impl TryFrom<String> for ListenAddress {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse().map_err(|error| format!("`{text}`: {error}"))
    }
}

impl From<ListenAddress> for String {
    fn from(address: ListenAddress) -> Self {
        address.to_string()
    }
}

impl fmt::Display for ListenAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolved(text: &str) -> SocketAddr {
        let address: ListenAddress = text.parse().expect("an address");
        assert_eq!(address.to_string(), text, "written as it was read");
        address.resolve().expect("it is an address of this machine")
    }

    #[test]
    fn a_name_and_a_bare_port_are_addresses() {
        for (text, address) in [
            ("127.0.0.1:7440", "127.0.0.1:7440"),
            ("localhost:7440", "127.0.0.1:7440"),
            (":7440", "0.0.0.0:7440"),
            ("0.0.0.0:0", "0.0.0.0:0"),
            ("[::1]:65535", "[::1]:65535"),
        ] {
            assert_eq!(resolved(text).to_string(), address, "{text}");
        }
    }

    #[test]
    fn an_invalid_address_is_refused_with_an_example() {
        for (text, advice) in [
            ("7440", ":7440"),
            ("localhost", "localhost:7440"),
            ("", "HOST:PORT"),
            ("http://localhost:7440/", "localhost:7440"),
            ("localhost:http", "0 to 65535"),
            ("localhost:65536", "0 to 65535"),
            ("localhost:", "0 to 65535"),
            ("::1:7440", "[::1]:7440"),
            ("*:7440", ":7440"),
            ("a b:7440", "host"),
        ] {
            let wrong = text.parse::<ListenAddress>().expect_err(text);
            assert!(wrong.contains(advice), "{text}: {wrong}");
        }
    }

    #[test]
    fn an_unresolvable_host_name_is_an_error() {
        let address: ListenAddress = "no-such-host.invalid:1".parse().expect("its form is right");
        assert!(address.resolve().is_err());
    }
}
