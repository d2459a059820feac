//! Groups IP addresses for per-client limits, and detects the addresses of the local host.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};

/// Returns true if a TCP connection from this address originates on this host.
///
/// This connects a UDP socket to the address, which sends no packets. The kernel picks the
/// destination as the source address only if it is local. Binding to the address would not prove
/// that, because `ip_nonlocal_bind` allows binding to any address.
pub fn is_own_address(address: IpAddr) -> bool {
    const DISCARD_PORT: u16 = 9;
    let address = address.to_canonical();
    let source = || {
        let socket = match address {
            IpAddr::V4(_) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?,
            IpAddr::V6(_) => UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))?,
        };
        socket.connect((address, DISCARD_PORT))?;
        socket.local_addr()
    };
    address.is_loopback() || source().is_ok_and(|it| it.ip() == address)
}

/// An IPv4 address or an IPv6 /64 prefix. A single machine can usually choose any address within
/// its /64.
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

/// Counts connections or tasks, in total and by address. Entries without an address only count
/// towards the total.
#[derive(Debug, Default)]
pub struct Tally {
    /// The total count.
    pub all: usize,
    pub(crate) by_address: HashMap<Network, usize>,
}

impl Tally {
    /// Increments the total and the count for `from`.
    pub fn add(&mut self, from: Option<Network>) {
        self.all += 1;
        if let Some(from) = from {
            *self.by_address.entry(from).or_default() += 1;
        }
    }

    /// Undoes [`Self::add`].
    pub fn remove(&mut self, from: Option<Network>) {
        self.all -= 1;
        if let Some(from) = from
            && let Some(own @ 2..) = self.by_address.remove(&from)
        {
            self.by_address.insert(from, own - 1);
        }
    }

    /// Returns the count for one address.
    pub fn of(&self, from: Option<Network>) -> usize {
        from.and_then(|from| self.by_address.get(&from)).copied().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tally_removes_an_address_whose_count_reaches_zero() {
        let from = Some(IpAddr::from([10, 0, 0, 1]).into());
        let mut tally = Tally::default();
        tally.add(from);
        tally.add(from);
        tally.remove(from);
        assert_eq!(tally.of(from), 1);
        tally.remove(from);
        assert!(tally.by_address.is_empty());
    }
}
