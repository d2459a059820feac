//! Classifies the addresses of this host's network interfaces.

use std::net::IpAddr;

use ipnet::IpNet;

/// The networks that are routable within a site but not on the internet (RFC 6890).
const PRIVATE_NETWORKS: &[&str] = &[
    "10.0.0.0/8",
    "100.64.0.0/10",
    "172.16.0.0/12",
    "192.0.0.0/24",
    "192.0.2.0/24",
    "192.168.0.0/16",
    "198.18.0.0/15",
    "198.51.100.0/24",
    "203.0.113.0/24",
    "2001:db8::/32",
    "fc00::/7",
];

/// One address of a network interface.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Interface {
    /// The interface name, such as `eth0`.
    pub name: String,
    /// The IP address.
    pub address: IpAddr,
    /// The length of the network prefix, in bits.
    pub prefix_len: u8,
    /// Whether the interface is operationally up.
    pub is_up: bool,
    /// Whether the default IPv4 route uses this interface.
    pub is_default: bool,
}

impl Interface {
    /// Returns true if a router may forward packets to this address.
    pub(super) fn is_forwardable(&self) -> bool {
        let is_link_local = match self.address {
            IpAddr::V4(address) => address.is_link_local(),
            IpAddr::V6(address) => address.is_unicast_link_local(),
        };
        !is_link_local && !self.address.is_loopback() && !self.address.is_unspecified()
    }

    pub(super) fn is_private(&self) -> bool {
        let mut networks = PRIVATE_NETWORKS.iter().filter_map(|it| it.parse::<IpNet>().ok());
        networks.any(|network| network.contains(&self.address))
    }
}

/// Returns the only private IPv4 address among `interfaces`.
///
/// # Errors
/// Fails if there is no such address, or more than one. Like Consul, this function does not guess,
/// because a wrong address would silently end up in DNS.
pub fn advertise_address(interfaces: &[Interface]) -> Result<IpAddr, String> {
    let candidates: Vec<_> = interfaces
        .iter()
        .filter(|it| it.is_up && it.address.is_ipv4() && it.is_private())
        .collect();
    match candidates.as_slice() {
        [only] => Ok(only.address),
        [] => {
            Err("this host has no private IPv4 address; set the advertise address explicitly"
                .into())
        }
        several => {
            let names: Vec<_> =
                several.iter().map(|it| format!("{} on {}", it.address, it.name)).collect();
            Err(format!(
                "this host has multiple private IPv4 addresses ({}); set the advertise address \
                 explicitly",
                names.join(", ")
            ))
        }
    }
}
