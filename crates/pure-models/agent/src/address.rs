//! Chooses the address that a host advertises, and detects when the host loses that address.

use crate::definition::{CheckDefinition, Runner};
use alloc::format;
use alloc::vec::Vec;
use consul::{Check, Health};
use core::net::IpAddr;

/// The ID of the critical node check that is registered while the host is missing its advertised
/// address.
pub const ADDRESS_CHECK: &str = "_node_address";

/// The host's network addresses, as currently reported by the operating system.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct HostAddresses {
    /// The addresses of all interfaces.
    pub assigned: Vec<IpAddr>,
    /// For each server that has a route, the source address that the kernel would use to reach it.
    pub towards_servers: Vec<IpAddr>,
    /// The host's private IPv4 address, if it has exactly one.
    pub only_private: Option<IpAddr>,
}

/// Chooses the address that a host advertises when the operator has not configured one.
#[derive(Clone, Copy, Default, Debug)]
pub struct AddressTracker {
    /// The last advertised address from which the host successfully reached a server.
    confirmed: Option<IpAddr>,
}

impl AddressTracker {
    /// Returns the address that should replace `current`, if any. Set `is_in_contact` if the
    /// servers are responding to heartbeats. A route alone proves nothing, because a default route
    /// matches every destination.
    ///
    /// An address that has worked once is kept for as long as the host has it, even if a new route
    /// appears, for example through a VPN.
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
    /// Returns the address that should replace `current`, if any. Only call this for an
    /// auto-detected address, since a configured address must never be replaced.
    ///
    /// The route to the servers is the best indication of which address other hosts can reach. An
    /// address is kept as long as it is the source address for any server, so that a host with
    /// several interfaces does not flap between them.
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

/// Whether the advertised address is assigned to one of the host's interfaces.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Assignment {
    /// No interface has had the address since the agent started. This is normal behind NAT, or if
    /// the address is a host name.
    Unknown,
    /// An interface has this address.
    Assigned(IpAddr),
    /// An interface had this address, but no longer does.
    Lost(IpAddr),
}

impl Assignment {
    /// Returns the next state, given the advertised address and the addresses of all interfaces.
    pub(crate) fn next(self, advertised: &str, assigned: &[IpAddr]) -> Self {
        let Ok(address) = advertised.parse() else { return Self::Unknown };
        match self {
            _ if assigned.contains(&address) => Self::Assigned(address),
            Self::Assigned(known) | Self::Lost(known) if known == address => Self::Lost(address),
            _ => Self::Unknown,
        }
    }

    /// Returns a critical check that removes the node from DNS if its address was lost. Sessions do
    /// not depend on this check, so the host keeps its locks.
    pub(crate) fn check(self) -> Option<CheckDefinition> {
        let Self::Lost(address) = self else { return None };
        let check = Check {
            id: ADDRESS_CHECK.into(),
            name: "Advertised Address".into(),
            notes: format!(
                "This host no longer has its advertised address {address}. Restore the address, \
                 or restart the agent with the new address."
            ),
            status: Health::Critical,
            ..Check::default()
        };
        Some(CheckDefinition { check, runner: Runner::Fixed, deregister_after_ms: 0 })
    }
}
