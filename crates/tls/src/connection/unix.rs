//! Lets a Unix socket stand where a TCP socket does. Both are descriptors of byte streams, and differ only in their
//! addresses and options, so no other code needs a second type.

use std::io;
use std::os::fd::OwnedFd;
use tokio::net::{TcpStream, UnixStream};

/// The path in `unix://PATH` or `unixs://PATH`. As in etcd, `unix://localhost:2379` is a file in the current directory.
#[must_use]
pub fn path_of(url: &str) -> Option<&str> {
    url.strip_prefix("unix://")
        .or_else(|| url.strip_prefix("unixs://"))
        .filter(|path| !path.is_empty())
}

/// Converts a connection. Its TCP options cannot be set: see [`is_tcp`].
pub fn as_socket(stream: UnixStream) -> io::Result<TcpStream> {
    TcpStream::from_std(OwnedFd::from(stream.into_std()?).into())
}

/// Whether a socket has an IP address and TCP options.
#[must_use]
pub fn is_tcp(socket: &TcpStream) -> bool {
    socket.local_addr().is_ok()
}
