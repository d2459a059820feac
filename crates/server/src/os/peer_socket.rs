//! Finds out whether the other end of a TCP connection belongs to the user that runs this node, or to root.

use rustix::process::geteuid;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::net::{IpAddr, SocketAddr};
use tokio::sync::{OnceCell, Semaphore};
use tokio::task::spawn_blocking;

/// The kernel's code for the state `ESTABLISHED`. It lists root as the user of a socket that was closed.
const ESTABLISHED: &str = "01";

/// One search at a time: each reads the list of all sockets.
static SEARCHES: Semaphore = Semaphore::const_new(1);

/// The socket at the other end of a connection. Its Unix user is looked up when it is first needed.
#[derive(Debug)]
pub(crate) struct PeerSocket {
    local: SocketAddr,
    remote: SocketAddr,
    is_owner: OnceCell<bool>,
}

impl PeerSocket {
    /// `None` if the addresses show that it is on another machine. Such a caller can cause no search.
    pub(crate) fn new(local: SocketAddr, remote: SocketAddr) -> Option<Self> {
        let from = remote.ip().to_canonical();
        let may_be_local = from.is_loopback() || from == local.ip().to_canonical();
        may_be_local.then(|| Self { local, remote, is_owner: OnceCell::new() })
    }

    /// Whether it is on this machine, in this network namespace, and can read the node's files.
    pub(crate) async fn is_owner(&self) -> bool {
        let Self { local, remote, .. } = *self;
        let search = async || {
            let turn = SEARCHES.acquire().await;
            let user = spawn_blocking(move || (user_of_socket(remote, local), turn).0).await;
            user.ok().flatten().is_some_and(|it| it == 0 || it == geteuid().as_raw())
        };
        *self.is_owner.get_or_init(search).await
    }
}

/// The user of the socket of this machine that is connected from `from` to `to` (proc_net_tcp(5)).
fn user_of_socket(from: SocketAddr, to: SocketAddr) -> Option<u32> {
    let canonical = |it: SocketAddr| Some((it.ip().to_canonical(), it.port()));
    let tables =
        ["/proc/net/tcp", "/proc/net/tcp6"].into_iter().filter_map(|it| File::open(it).ok());
    tables.flat_map(|it| BufReader::new(it).lines().map_while(Result::ok)).find_map(|line| {
        let fields: Vec<&str> = line.split_ascii_whitespace().take(8).collect();
        let [_, own, other, ESTABLISHED, _, _, _, user] = fields[..] else { return None };
        let is_wanted = endpoint(own) == canonical(from) && endpoint(other) == canonical(to);
        is_wanted.then(|| user.parse().ok())?
    })
}

/// Reads `ADDRESS:PORT` in hexadecimal. The address consists of words of four bytes, each in the machine's byte order.
fn endpoint(text: &str) -> Option<(IpAddr, u16)> {
    let (address, port) = text.split_once(':')?;
    let mut bytes = Vec::with_capacity(16);
    for word in address.as_bytes().chunks(8) {
        bytes.extend(u32::from_str_radix(str::from_utf8(word).ok()?, 16).ok()?.to_ne_bytes());
    }
    let address = match <[u8; 4]>::try_from(bytes) {
        Ok(short) => IpAddr::from(short),
        Err(long) => IpAddr::from(<[u8; 16]>::try_from(long).ok()?),
    };
    Some((address.to_canonical(), u16::from_str_radix(port, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn only_an_open_socket_of_this_machine_has_a_user() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let local = listener.local_addr().unwrap();
        let client = TcpStream::connect(local).unwrap();
        let (_accepted, remote) = listener.accept().unwrap();
        assert_eq!(user_of_socket(remote, local), Some(geteuid().as_raw()));
        assert_eq!(
            user_of_socket(SocketAddr::new([192, 0, 2, 1].into(), remote.port()), local),
            None
        );
        client.shutdown(std::net::Shutdown::Both).unwrap();
        assert_eq!(user_of_socket(remote, local), None);
    }

    #[test]
    #[cfg(target_endian = "little")]
    fn a_mapped_address_is_that_of_ipv4() {
        let loopback = Some((IpAddr::from([127, 0, 0, 1]), 2379));
        assert_eq!(endpoint("0100007F:094B"), loopback);
        assert_eq!(endpoint("0000000000000000FFFF00000100007F:094B"), loopback);
    }
}
