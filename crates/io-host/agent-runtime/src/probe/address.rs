//! Determines which addresses are off limits to checks registered by remote callers.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The cloud metadata endpoints that serve credentials, other than the usual link-local addresses.
const CLOUD_METADATA: [IpAddr; 9] = [
    // Alibaba
    IpAddr::V4(Ipv4Addr::new(100, 100, 100, 200)),
    // Amazon, for instances and for pods
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254)),
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x23)),
    // Azure
    IpAddr::V4(Ipv4Addr::new(168, 63, 129, 16)),
    // Google
    IpAddr::V6(Ipv6Addr::new(0xfd20, 0xce, 0, 0, 0, 0, 0, 0x254)),
    // Linode
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xa9fe, 0xa9fe, 0, 0, 0, 0, 1)),
    // Oracle
    IpAddr::V4(Ipv4Addr::new(192, 0, 0, 192)),
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xc1, 0, 0, 0, 0, 0xa9fe, 0xa9fe)),
    // Scaleway
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0x42, 0, 0, 0, 0, 0, 0x42)),
];

/// Returns a description of the address type if remote callers' checks may not connect to it.
pub(super) fn forbidden_kind(address: IpAddr) -> Option<&'static str> {
    match address {
        _ if CLOUD_METADATA.contains(&address) => Some("a cloud metadata"),
        _ if address.is_loopback() => Some("a loopback"),
        _ if address.is_multicast() => Some("a multicast"),
        IpAddr::V4(it) if matches!(it.octets(), [0, ..]) => Some("an unspecified"),
        IpAddr::V4(it) if it.is_broadcast() => Some("a broadcast"),
        IpAddr::V4(it) => it.is_link_local().then_some("a link-local"),
        IpAddr::V6(it) if it.is_unicast_link_local() => Some("a link-local"),
        IpAddr::V6(it) => forbidden_kind(embedded(it)?.into()),
    }
}

/// Returns the IPv4 address embedded in an IPv4-mapped, IPv4-compatible or NAT64 address. For `::`,
/// this is `0.0.0.0`.
fn embedded(address: Ipv6Addr) -> Option<Ipv4Addr> {
    match address.segments() {
        [0x64, 0xff9b, 0, 0, 0, 0, high, low] => {
            Some(Ipv4Addr::from_bits(u32::from(high) << 16 | u32::from(low)))
        }
        _ => address.to_ipv4(),
    }
}

#[cfg(test)]
mod tests {
    use super::forbidden_kind;

    #[test]
    fn private_and_public_addresses_are_allowed() {
        for address in [
            "10.0.0.1",
            "100.100.100.201",
            "192.0.2.1",
            "::ffff:10.0.0.1",
            "64:ff9b::192.0.2.1",
            "fd00::1",
            "2001:db8::7f00:1",
        ] {
            assert_eq!(forbidden_kind(address.parse().unwrap()), None, "{address}");
        }
    }
}
