//! Allows a Unix socket to be used in place of a TCP socket. Both are byte-stream file descriptors
//! that differ only in their addresses and options, so the rest of the code can use a single type.

use std::fs::{File, read_link};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};
use tokio::net::{TcpStream, UnixStream};

/// The maximum length of a path in a Unix socket address (see unix(7)).
const PATH_BYTES_MAX: usize = 107;

/// A path that is short enough for a Unix socket address. A longer path is accessed through a file
/// descriptor for its parent directory, which stays open until this value is dropped.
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
        // Use the process ID instead of `self`, so that other processes can also follow the path.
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
