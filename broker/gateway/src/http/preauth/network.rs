//! [`Network`]: which addresses count as one client.

use std::net::{IpAddr, Ipv6Addr};

/// Where somebody asks from: an address of IPv4, or all 2⁶⁴ addresses of IPv6 that a provider gives
/// to one customer at least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Network(u128);

impl Network {
    /// The network of this address.
    pub(super) fn of(address: IpAddr) -> Self {
        match address.to_canonical() {
            IpAddr::V4(address) => Self(Ipv6Addr::to_bits(address.to_ipv6_mapped())),
            IpAddr::V6(address) => Self(address.to_bits() >> 64 << 64),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_one_customer_count_as_one() {
        let same = |one: &str, other: &str| {
            let of = |text: &str| Network::of(text.parse().expect("an address"));
            of(one) == of(other)
        };
        assert!(same("2001:db8:1:2::3", "2001:db8:1:2:ffff::"));
        assert!(same("10.0.0.1", "::ffff:10.0.0.1"));
        assert!(!same("2001:db8:1:2::3", "2001:db8:1:3::3"));
        assert!(!same("10.0.0.1", "10.0.0.2") && !same("::", "0.0.0.0"));
    }
}
