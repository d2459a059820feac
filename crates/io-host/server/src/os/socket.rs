//! Sets socket options: TCP timeouts and the limit on unsent data in the kernel.

use super::platform;
use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::time::Duration;
use tls::unix::is_tcp;
use tokio::net::TcpStream;

/// How long an unreachable client keeps its watches and streams. The same timeout applies to a
/// client that stops reading.
const CLIENT_SILENCE_MAX: Duration = Duration::from_secs(120);

/// The minimum time before a half-open or very slow peer connection is closed. It is longer than
/// the pauses that occur on a busy machine.
const PEER_SILENCE_MIN: Duration = Duration::from_secs(4);
const PEER_SILENCE_ELECTIONS: u32 = 4;

/// The number of keepalive probes that are sent before an idle connection is closed.
const PROBES: u32 = 4;

/// Returns how long data on a peer connection may remain unacknowledged.
pub(crate) fn peer_silence(election: Duration) -> Duration {
    PEER_SILENCE_MIN.max(election * PEER_SILENCE_ELECTIONS)
}

/// Sets the socket options for an incoming or outgoing peer connection.
pub(crate) fn tune_peer(socket: &TcpStream, silence: Duration) -> io::Result<()> {
    if !is_tcp(socket) {
        return Ok(());
    }
    socket.set_nodelay(true)?;
    set_liveness_timeout(socket, silence)?;
    platform::limit_unsent(&SockRef::from(socket))
}

/// Sets the socket options for a client connection.
pub(crate) fn tune_client(socket: &TcpStream) -> io::Result<()> {
    if !is_tcp(socket) {
        return Ok(());
    }
    socket.set_nodelay(true)?;
    set_liveness_timeout(socket, CLIENT_SILENCE_MAX)
}

/// Configures the socket to discard unsent data when it is closed.
pub(crate) fn abort(socket: &impl std::os::fd::AsFd) {
    // On failure the socket still closes, only more slowly.
    let _ = SockRef::from(socket).set_linger(Some(Duration::ZERO));
}

fn set_liveness_timeout(socket: &TcpStream, silence: Duration) -> io::Result<()> {
    let pause = silence / PROBES;
    let keepalive = TcpKeepalive::new().with_time(pause).with_interval(pause);
    let socket = SockRef::from(socket);
    socket.set_tcp_keepalive(&keepalive)?;
    platform::set_user_timeout(&socket, silence)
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
