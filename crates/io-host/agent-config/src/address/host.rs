//! Queries the operating system for this host's boot ID, network interfaces and routes.

use super::interface::Interface;
use super::platform;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs, UdpSocket};

/// Returns the UUID that the kernel generates on each boot.
///
/// # Errors
/// Fails if the ID cannot be read, because it is hidden from this process or the system is not
/// Linux.
pub fn boot_id() -> std::io::Result<String> {
    platform::boot_id()
}

/// Returns every address of every network interface.
///
/// # Errors
/// Fails if the interfaces cannot be listed.
pub fn interfaces() -> Result<Vec<Interface>, String> {
    let found = if_addrs::get_if_addrs()
        .map_err(|error| format!("failed to list network interfaces: {error}"))?;
    let default = platform::default_route();
    let interfaces = found.into_iter().map(|it| Interface {
        address: it.ip(),
        prefix_len: match &it.addr {
            if_addrs::IfAddr::V4(address) => address.prefixlen,
            if_addrs::IfAddr::V6(address) => address.prefixlen,
        },
        is_up: it.is_oper_up(),
        is_default: default.as_ref() == Some(&it.name),
        name: it.name,
    });
    Ok(interfaces.collect())
}

/// Resolves `HOST:PORT` or a URL with a port, preferring IPv4. Blocks during the DNS lookup.
#[must_use]
pub fn resolve(server: &str) -> Option<SocketAddr> {
    server.rsplit("://").next()?.to_socket_addrs().ok()?.min()
}

/// Returns the local address that this host would use to reach `server`, or `None` if there is no
/// route.
#[must_use]
pub fn source_address(server: SocketAddr) -> Option<IpAddr> {
    let any: IpAddr =
        if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    // Connecting a datagram socket selects a route without sending anything.
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect(server).ok()?;
    socket.local_addr().ok().map(|it| it.ip())
}
