//! Binds the admin socket, and implements both sides of the optional preamble at the start of a
//! connection. The preamble is described in docs/internals/formats.md.

use super::listen::Listener;
use data_dir::{SOCKET_NAME, admin_socket};
use rustix::fs::{AtFlags, fstat, unlinkat};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use socket2::{Domain, SockAddr, Socket, Type};
use std::fs::{self, File, Permissions};
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use tls::unix::ShortPath;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UnixListener, UnixStream};

/// The first byte of a preamble. A message starts with its big-endian length, whose first byte is
/// always zero. No HTTP request starts with this byte.
pub(crate) const PREAMBLE_START: u8 = 0;

const MESSAGE_BYTES_MAX: u32 = 64 << 10;

const BACKLOG: i32 = 4096;

/// A query that a CLI command can send before its first request.
#[derive(Debug, Serialize, Deserialize)]
pub enum Preamble {
    /// Requests a [`NodeDescription`]. The node sends it and closes the connection.
    Describe,
    /// Requests a connection to the member with this ID. The node responds with whether it
    /// succeeded.
    Member(u64),
    /// Like [`Self::Member`], for the member that advertises this `host:port` client address.
    Address(String),
}

/// The information that a CLI command needs to choose among the nodes on its host.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct NodeDescription {
    /// The inode of the listening socket. The path alone could lead to a node in another network
    /// namespace.
    pub inode: u64,
    /// The client addresses of the `default` keyspace.
    pub listeners: Vec<SocketAddr>,
    /// True if the client addresses require a user or TLS.
    pub needs_credentials: bool,
    /// True if the node treats its cluster as closed, whether or not authentication is enabled.
    pub is_closed: bool,
    /// True if logging in is not an alternative to the socket, because the cluster is closed and
    /// has no users, or because the node is waiting for its address change to be confirmed.
    pub is_only_way: bool,
}

/// The socket file, which is removed on drop.
#[derive(Debug)]
pub(crate) struct SocketFile {
    /// A handle to the directory. Its path cannot be used, because the directory may have been
    /// moved and another node may now use that path.
    folder: File,
    /// Kept alive because commands find the socket by the path under which it was bound.
    _alias: Option<File>,
    pub(crate) inode: u64,
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        _ = unlinkat(&self.folder, SOCKET_NAME, AtFlags::empty());
    }
}

/// Binds the admin socket. The caller must hold the data directory lock, so any existing socket
/// file belongs to a dead process and is replaced.
pub(crate) fn bind(data_dir: &Path) -> io::Result<(Listener, SocketFile)> {
    let path = admin_socket(&data_dir.canonicalize()?);
    _ = fs::remove_file(&path);
    let folder = File::open(path.with_file_name("."))?;
    let short = ShortPath::new(&path)?;
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    socket.bind(&SockAddr::unix(&short)?)?;
    let file =
        SocketFile { folder, _alias: short.into_descriptor(), inode: fstat(&socket)?.st_ino };
    // Set the permissions before `listen`, while no client can connect yet.
    fs::set_permissions(&path, Permissions::from_mode(0o600))?;
    socket.listen(BACKLOG)?;
    Ok((Listener::Unix(UnixListener::from_std(OwnedFd::from(socket).into())?), file))
}

/// Returns true if this is the path of an admin socket.
#[must_use]
pub fn has_path(path: &Path) -> bool {
    path.ends_with(SOCKET_NAME)
}

/// Returns the Unix user ID of the process at the other end (`SO_PEERCRED`).
pub fn user_of(socket: &TcpStream) -> io::Result<u32> {
    let copy = OwnedFd::from(socket2::SockRef::from(socket).try_clone()?);
    Ok(UnixStream::from_std(copy.into())?.peer_cred()?.uid())
}

/// Sends a preamble and returns the response. The caller must enforce a timeout.
pub async fn query<T: DeserializeOwned>(
    socket: &mut TcpStream,
    preamble: &Preamble,
) -> io::Result<T> {
    send(socket, preamble).await?;
    receive(socket).await
}

pub(crate) async fn send(socket: &mut TcpStream, message: &impl Serialize) -> io::Result<()> {
    let text = serde_json::to_vec(message)?;
    socket.write_u32(text.len() as u32).await?;
    socket.write_all(&text).await
}

pub(crate) async fn receive<T: DeserializeOwned>(socket: &mut TcpStream) -> io::Result<T> {
    let length = socket.read_u32().await?;
    if length > MESSAGE_BYTES_MAX {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut text = vec![0; length as usize];
    socket.read_exact(&mut text).await?;
    Ok(serde_json::from_slice(&text)?)
}
