//! [`Network`]: which addresses count as one client.

use std::net::{IpAddr, Ipv6Addr};

/// The unit of rate limiting: one IPv4 address, or one IPv6 /64, which is the least that a provider
/// assigns to a customer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Network(u128);

impl Network {
    pub(super) fn containing(address: IpAddr) -> Self {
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
            let network = |text: &str| Network::containing(text.parse().expect("an address"));
            network(one) == network(other)
        };
        assert!(same("2001:db8:1:2::3", "2001:db8:1:2:ffff::"));
        assert!(same("10.0.0.1", "::ffff:10.0.0.1"));
        assert!(!same("2001:db8:1:2::3", "2001:db8:1:3::3"));
        assert!(!same("10.0.0.1", "10.0.0.2") && !same("::", "0.0.0.0"));
    }
}
