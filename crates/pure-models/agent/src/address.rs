//! Decides which address a host should advertise, and notices when it has lost the one that it advertises.

use crate::definition::{CheckDefinition, Runner};
use alloc::format;
use alloc::vec::Vec;
use consul::{Check, Health};
use core::net::IpAddr;

/// The ID of the critical node check that exists while the host does not have its advertised address.
pub const ADDRESS_CHECK: &str = "_node_address";

/// What the operating system currently reports about the host's network.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct HostAddresses {
    /// The addresses of all interfaces.
    pub assigned: Vec<IpAddr>,
    /// For each server that has a route, the source address that the kernel would use to reach it.
    pub towards_servers: Vec<IpAddr>,
    /// The host's private IPv4 address, if it has exactly one.
    pub only_private: Option<IpAddr>,
}

/// Chooses the address that a host advertises, if the operator has configured none.
#[derive(Clone, Copy, Default, Debug)]
pub struct AddressTracker {
    /// The last advertised address from which the host was seen to reach a server.
    confirmed: Option<IpAddr>,
}

impl AddressTracker {
    /// The address that should replace `current`, if any. `is_in_contact` says whether the servers answer heartbeats; a
    /// route alone proves nothing, because a default route leads everywhere.
    ///
    /// An address that has once led to the servers stays for as long as the host has it. A new route, such as that of a VPN,
    /// does not make it wrong.
    pub fn observe(
        &mut self,
        current: IpAddr,
        host: &HostAddresses,
        is_in_contact: bool,
    ) -> Option<IpAddr> {
        if is_in_contact && !current.is_loopback() && host.towards_servers.contains(&current) {
            self.confirmed = Some(current);
        }
        if self.confirmed == Some(current) && host.assigned.contains(&current) {
            return None;
        }
        host.replacement_for(current)
    }
}

impl HostAddresses {
    /// The address that should replace `current`, if any. Only call this for an address that was detected: a
    /// configured one must never be replaced.
    ///
    /// The route to the servers is the best evidence of what other hosts can reach. An address stays for as long as any
    /// server is reached from it, so that a host with several interfaces does not alternate between them.
    #[must_use]
    pub fn replacement_for(&self, current: IpAddr) -> Option<IpAddr> {
        let routable = || self.towards_servers.iter().copied().filter(|it| !it.is_loopback());
        if routable().any(|it| it == current) {
            return None;
        }
        if let Some(address) = routable().next() {
            return Some(address);
        }
        let is_usable = self.assigned.contains(&current) || self.towards_servers.contains(&current);
        if is_usable { None } else { self.only_private }
    }
}

/// Whether the host has the address that its agent advertises.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Assignment {
    /// No interface has had it since the agent started. That is normal behind NAT, and for a host name.
    Unknown,
    /// An interface has this address.
    Assigned(IpAddr),
    /// An interface had this address, and none has it now.
    Lost(IpAddr),
}

impl Assignment {
    /// The next state, given the advertised address and the addresses of all interfaces.
    pub(crate) fn next(self, advertised: &str, assigned: &[IpAddr]) -> Self {
        let Ok(address) = advertised.parse() else { return Self::Unknown };
        match self {
            _ if assigned.contains(&address) => Self::Assigned(address),
            Self::Assigned(known) | Self::Lost(known) if known == address => Self::Lost(address),
            _ => Self::Unknown,
        }
    }

    /// The check that takes the node out of DNS. Sessions do not depend on it, so the host keeps its locks.
    pub(crate) fn check(self) -> Option<CheckDefinition> {
        let Self::Lost(address) = self else { return None };
        let check = Check {
            id: ADDRESS_CHECK.into(),
            name: "Advertised Address".into(),
            notes: format!(
                "This host no longer has its advertised address {address}. Restore the address, or restart with the new one."
            ),
            status: Health::Critical,
            ..Check::default()
        };
        Some(CheckDefinition { check, runner: Runner::Fixed, deregister_after_ms: 0 })
    }
}
