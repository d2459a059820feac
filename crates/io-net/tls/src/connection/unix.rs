//! Allows a Unix socket to be used in place of a TCP socket. Both are byte-stream file descriptors
//! that differ only in their addresses and options, so the rest of the code can use a single type.

use super::platform::{Alias, PATH_BYTES_MAX};
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use tokio::net::{TcpStream, UnixStream};

/// A path that is short enough for a Unix socket address. A longer path is accessed through an
/// alias for its parent directory, which is valid until this value is dropped.
#[derive(Debug)]
pub struct ShortPath {
    path: PathBuf,
    alias: Option<Alias>,
}

impl ShortPath {
    /// Shortens `path` if necessary.
    pub fn new(path: &Path) -> io::Result<Self> {
        let Some(name) = path.file_name().filter(|_| path.as_os_str().len() > PATH_BYTES_MAX)
        else {
            return Ok(Self { path: path.into(), alias: None });
        };
        let alias = Alias::of(&path.with_file_name("."))?;
        Ok(Self { path: alias.path.join(name), alias: Some(alias) })
    }

    /// Returns the file descriptor, if any, that must stay open for other processes to follow the
    /// path that the kernel lists for a bound socket.
    #[must_use]
    pub fn into_descriptor(self) -> Option<File> {
        self.alias?.into_descriptor()
    }
}

impl AsRef<Path> for ShortPath {
    fn as_ref(&self) -> &Path {
        &self.path
    }
}

/// Connects to a Unix socket. The path may be of any length.
pub async fn connect(path: &Path) -> io::Result<TcpStream> {
    as_socket(UnixStream::connect(&ShortPath::new(path)?).await?)
}

/// Returns the path in `unix://PATH` or `unixs://PATH`. As in etcd, `unix://localhost:2379` refers
/// to a file in the current directory.
#[must_use]
pub fn path_of(url: &str) -> Option<&str> {
    url.strip_prefix("unix://")
        .or_else(|| url.strip_prefix("unixs://"))
        .filter(|path| !path.is_empty())
}

/// Converts a Unix stream to a `TcpStream`. TCP options cannot be set on the result, so check
/// [`is_tcp`] first.
pub fn as_socket(stream: UnixStream) -> io::Result<TcpStream> {
    TcpStream::from_std(OwnedFd::from(stream.into_std()?).into())
}

/// Returns true if the socket is a real TCP socket, with an IP address and TCP options.
#[must_use]
pub fn is_tcp(socket: &TcpStream) -> bool {
    socket.local_addr().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::net::{UnixListener, UnixStream};

    #[test]
    fn a_socket_with_a_long_path_can_be_bound_and_reached() {
        let root = std::env::temp_dir().join(format!("trimaran-long-{}", std::process::id()));
        let folder = root.join("x".repeat(PATH_BYTES_MAX));
        std::fs::create_dir_all(&folder).unwrap();
        let path = folder.join("socket");
        let _listener = UnixListener::bind(ShortPath::new(&path).unwrap()).unwrap();
        assert!(path.exists());
        UnixStream::connect(ShortPath::new(&path).unwrap()).unwrap();
        std::fs::remove_dir_all(&root).unwrap();
    }
}
