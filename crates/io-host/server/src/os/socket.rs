//! Sets socket options: TCP timeouts and the limit on unsent data in the kernel.

use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::time::Duration;
use tls::unix::is_tcp;
use tokio::net::TcpStream;

/// How long an unreachable client keeps its watches and streams. A client that stops reading is treated the same way.
const CLIENT_SILENCE_MAX: Duration = Duration::from_secs(120);

/// The minimum time before a half-dead or very slow peer connection is closed. It exceeds the pauses of busy
/// machines.
const PEER_SILENCE_MIN: Duration = Duration::from_secs(4);
const PEER_SILENCE_ELECTIONS: u32 = 4;

/// Keepalive probes before an idle connection is closed.
const PROBES: u32 = 4;

/// Limit on unsent data in the kernel. The rest stays in our own queue, where it can be measured.
const UNSENT_BYTES_MAX: u32 = 128 << 10;

/// How long data on a peer connection may remain unacknowledged.
pub(crate) fn peer_silence(election: Duration) -> Duration {
    PEER_SILENCE_MIN.max(election * PEER_SILENCE_ELECTIONS)
}

/// For a connection to or from a peer.
pub(crate) fn tune_peer(socket: &TcpStream, silence: Duration) -> io::Result<()> {
    if !is_tcp(socket) {
        return Ok(());
    }
    socket.set_nodelay(true)?;
    give_up_after(socket, silence)?;
    SockRef::from(socket).set_tcp_notsent_lowat(UNSENT_BYTES_MAX)
}

/// For the connection of a client.
pub(crate) fn tune_client(socket: &TcpStream) -> io::Result<()> {
    if !is_tcp(socket) {
        return Ok(());
    }
    socket.set_nodelay(true)?;
    give_up_after(socket, CLIENT_SILENCE_MAX)
}

/// Makes closing the socket discard unsent data.
pub(crate) fn abort(socket: &impl std::os::fd::AsFd) {
    // On failure the socket still closes, only more slowly.
    let _ = SockRef::from(socket).set_linger(Some(Duration::ZERO));
}

fn give_up_after(socket: &TcpStream, silence: Duration) -> io::Result<()> {
    let pause = silence / PROBES;
    let keepalive = TcpKeepalive::new().with_time(pause).with_interval(pause);
    let socket = SockRef::from(socket);
    socket.set_tcp_keepalive(&keepalive)?;
    socket.set_tcp_user_timeout(Some(silence))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_timeout_scales_with_the_election_timeout_and_has_a_minimum() {
        assert_eq!(peer_silence(Duration::from_millis(500)), PEER_SILENCE_MIN);
        assert_eq!(peer_silence(Duration::from_secs(5)), Duration::from_secs(20));
    }
}
