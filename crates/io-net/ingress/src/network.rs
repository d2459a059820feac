//! Says which addresses count as one caller in every limit, and which are those of this host.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};

/// Whether a TCP connection from this address comes from this host.
///
/// The kernel reaches only its own addresses from themselves, and to connect a datagram socket sends nothing. A bind
/// would be no proof: `ip_nonlocal_bind` allows every address.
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

/// A count of connections or tasks, in all and by address. One without an address counts only in all.
#[derive(Debug, Default)]
pub struct Tally {
    /// The sum.
    pub all: usize,
    pub(crate) by_address: HashMap<Network, usize>,
}

impl Tally {
    /// Counts one more.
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

    /// The count of one address.
    pub fn of(&self, from: Option<Network>) -> usize {
        from.and_then(|from| self.by_address.get(&from)).copied().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tally_forgets_an_address_that_has_nothing() {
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
