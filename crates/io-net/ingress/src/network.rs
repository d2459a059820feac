//! Says which addresses count as one caller in every limit.

use std::net::{IpAddr, Ipv6Addr};

/// An IPv4 address, or a /64 of IPv6, because one machine can usually choose any address in it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Network(IpAddr);

impl From<IpAddr> for Network {
    fn from(address: IpAddr) -> Self {
        Self(match address.to_canonical() {
            IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
            address => address,
        })
    }
}
