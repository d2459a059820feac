//! Says where a node listens.

use base::KeyspaceId;
use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;

/// A listener.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Listen {
    /// Its socket.
    pub address: Address,
    /// Whether TLS is required.
    pub secure: bool,
    /// The keyspace of calls that name none; unless it is `default`, they may name no other. Readiness and `Status`
    /// describe it. Peer listeners ignore it.
    pub keyspace: KeyspaceId,
}

/// The address of a listening socket.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Address {
    /// An IP address and a port.
    Tcp(SocketAddr),
    /// The path of a Unix socket. Its clients count as callers from 127.0.0.1.
    Unix(PathBuf),
}

impl From<SocketAddr> for Listen {
    /// Without TLS, and for the keyspace `default`.
    fn from(address: SocketAddr) -> Self {
        Self { address: Address::Tcp(address), secure: false, keyspace: KeyspaceId::DEFAULT }
    }
}

impl Address {
    /// The IP address and the port, unless it is a Unix socket.
    #[must_use]
    pub const fn tcp(&self) -> Option<SocketAddr> {
        match self {
            Self::Tcp(address) => Some(*address),
            Self::Unix(_) => None,
        }
    }

    /// Whether only this machine can reach it.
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
