//! Binds the administration socket, and has both sides of the preamble with which a connection to it may begin.
//! docs/internals/formats.md describes the preamble.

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

/// A message begins with its length in big-endian order, and so with this byte. No request of HTTP does.
pub(crate) const PREAMBLE_START: u8 = 0;

const MESSAGE_BYTES_MAX: u32 = 64 << 10;

const BACKLOG: i32 = 4096;

/// What a command asks before its first request.
#[derive(Debug, Serialize, Deserialize)]
pub enum Preamble {
    /// The node sends a [`NodeDescription`], and closes the connection.
    Describe,
    /// The node says whether the connection now leads to the member with this id.
    Member(u64),
    /// The same for the member that advertises this client address, as `host:port`.
    Address(String),
}

/// What a command must know to choose among the nodes of its machine.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct NodeDescription {
    /// The inode of the listening socket. A path alone may lead to a node of another network namespace.
    pub inode: u64,
    /// The client ports of the keyspace `default`.
    pub listeners: Vec<SocketAddr>,
    /// Whether a caller at those needs a user or TLS.
    pub needs_credentials: bool,
    /// Whether the node treats its cluster as closed, with or without users.
    pub is_closed: bool,
    /// Whether no login can replace the socket: the cluster is closed without users, or waits for the confirmation of a move.
    pub is_only_way: bool,
}

/// The file of the socket, which is removed on drop.
#[derive(Debug)]
pub(crate) struct SocketFile {
    /// The folder may have been moved, and its path may be that of another node by now.
    folder: File,
    /// Commands find the socket by the path under which it was bound.
    _path: ShortPath,
    pub(crate) inode: u64,
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        _ = unlinkat(&self.folder, SOCKET_NAME, AtFlags::empty());
    }
}

/// The caller holds the lock of the data directory, so an existing socket is that of a process that is gone.
pub(crate) fn bind(data_dir: &Path) -> io::Result<(Listener, SocketFile)> {
    let path = admin_socket(&data_dir.canonicalize()?);
    _ = fs::remove_file(&path);
    let folder = File::open(path.with_file_name("."))?;
    let short = ShortPath::new(&path)?;
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    socket.bind(&SockAddr::unix(&short)?)?;
    let file = SocketFile { folder, _path: short, inode: fstat(&socket)?.st_ino };
    // Nobody can connect before `listen`.
    fs::set_permissions(&path, Permissions::from_mode(0o600))?;
    socket.listen(BACKLOG)?;
    Ok((Listener::Unix(UnixListener::from_std(OwnedFd::from(socket).into())?), file))
}

/// Whether this is the path of an administration socket.
#[must_use]
pub fn has_path(path: &Path) -> bool {
    path.ends_with(SOCKET_NAME)
}

/// The Unix user of the process at the other end (`SO_PEERCRED`).
pub fn user_of(socket: &TcpStream) -> io::Result<u32> {
    let copy = OwnedFd::from(socket2::SockRef::from(socket).try_clone()?);
    Ok(UnixStream::from_std(copy.into())?.peer_cred()?.uid())
}

/// Sends a preamble, and returns the answer. The caller must enforce a timeout.
pub async fn ask<T: DeserializeOwned>(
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
