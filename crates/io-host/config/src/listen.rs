//! Defines listeners and their addresses.

use base::KeyspaceId;
use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;

/// The configuration of a listening socket.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Listen {
    /// The address to listen on.
    pub address: Address,
    /// Whether TLS is required.
    pub secure: bool,
    /// The keyspace for requests that do not specify one. If this is not `default`, requests cannot
    /// use any other keyspace. Readiness checks and `Status` report on this keyspace. Peer
    /// listeners ignore this field.
    pub keyspace: KeyspaceId,
}

/// The address of a listening socket.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Address {
    /// An IP address and a port.
    Tcp(SocketAddr),
    /// The path of a Unix socket. Its clients are treated as connecting from 127.0.0.1.
    Unix(PathBuf),
}

impl From<SocketAddr> for Listen {
    /// Creates a plaintext listener for the `default` keyspace.
    fn from(address: SocketAddr) -> Self {
        Self { address: Address::Tcp(address), secure: false, keyspace: KeyspaceId::DEFAULT }
    }
}

impl Address {
    /// Returns the IP address and port, or `None` for a Unix socket.
    #[must_use]
    pub const fn tcp(&self) -> Option<SocketAddr> {
        match self {
            Self::Tcp(address) => Some(*address),
            Self::Unix(_) => None,
        }
    }

    /// Returns true if the address is reachable only from this machine.
    #[must_use]
    pub fn is_local(&self) -> bool {
        self.tcp().is_none_or(|address| address.ip().is_loopback())
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address) => address.fmt(f),
            Self::Unix(path) => path.display().fmt(f),
        }
    }
}
