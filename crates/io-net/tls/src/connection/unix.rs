//! Lets a Unix socket stand where a TCP socket does. Both are descriptors of byte streams, and differ only in their
//! addresses and options, so no other code needs a second type.

use std::fs::{File, read_link};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};
use tokio::net::{TcpStream, UnixStream};

/// The longest path in the address of a socket (unix(7)).
const PATH_BYTES_MAX: usize = 107;

/// A path that fits in the address of a socket. A longer one is reached through a descriptor of its folder, until this is dropped.
#[derive(Debug)]
pub struct ShortPath {
    path: PathBuf,
    _folder: Option<File>,
}

impl ShortPath {
    /// Shortens `path` if necessary.
    pub fn new(path: &Path) -> io::Result<Self> {
        let Some(name) = path.file_name().filter(|_| path.as_os_str().len() > PATH_BYTES_MAX)
        else {
            return Ok(Self { path: path.into(), _folder: None });
        };
        let folder = File::open(path.with_file_name("."))?;
        // With the number in place of `self`, other processes can follow the path too.
        let process = Path::new("/proc").join(read_link("/proc/self")?);
        let path = process.join(format!("fd/{}", folder.as_raw_fd())).join(name);
        Ok(Self { path, _folder: Some(folder) })
    }
}

impl AsRef<Path> for ShortPath {
    fn as_ref(&self) -> &Path {
        &self.path
    }
}

/// Connects to the socket at a path of any length.
pub async fn connect(path: &Path) -> io::Result<TcpStream> {
    as_socket(UnixStream::connect(&ShortPath::new(path)?).await?)
}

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
