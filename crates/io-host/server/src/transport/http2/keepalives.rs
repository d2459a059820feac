//! Detects dead client connections with HTTP/2 pings.

use config::Keepalive;
use h2::{Ping, PingPong};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::time::{Instant, Sleep, sleep};

/// Pings a client periodically.
pub(crate) struct Keepalives {
    ping_pong: Option<PingPong>,
    timer: Pin<Box<Sleep>>,
    ping_sent: bool,
    keepalive: Keepalive,
}

impl Keepalives {
    /// Creates the keepalive timer. Pings are disabled if the interval or the timeout is zero.
    pub(crate) fn new(ping_pong: Option<PingPong>, keepalive: Keepalive) -> Self {
        let ping_pong = ping_pong.filter(|_| !keepalive.interval.min(keepalive.timeout).is_zero());
        Self { ping_pong, timer: Box::pin(sleep(keepalive.interval)), ping_sent: false, keepalive }
    }

    /// Returns `Ready` when the client has failed to acknowledge a ping in time.
    pub(crate) fn poll_timed_out(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Some(ping_pong) = &mut self.ping_pong else { return Poll::Pending };
        loop {
            if self.ping_sent && ping_pong.poll_pong(context).is_ready() {
                self.ping_sent = false;
                self.timer.as_mut().reset(Instant::now() + self.keepalive.interval);
            }
            std::task::ready!(self.timer.as_mut().poll(context));
            if self.ping_sent || ping_pong.send_ping(Ping::opaque()).is_err() {
                return Poll::Ready(());
            }
            self.ping_sent = true;
            self.timer.as_mut().reset(Instant::now() + self.keepalive.timeout);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::poll_fn;
    use std::time::Duration;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    const INTERVAL: Duration = Duration::from_secs(60);
    const TIMEOUT: Duration = Duration::from_secs(20);

    /// Returns how long it takes until a client is considered dead. The client completes the
    /// handshake, and acknowledges pings if `responds` is true.
    async fn gone_after(responds: bool, interval: Duration) -> Duration {
        let (near, mut far) = duplex(1 << 16);
        let client = tokio::spawn(async move {
            if responds {
                let (_client, connection) = h2::client::handshake(far).await.unwrap();
                return drop(connection.await);
            }
            far.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.unwrap();
            let mut all = Vec::new();
            let _ = far.read_to_end(&mut all).await;
        });
        let keepalive = Keepalive { interval, timeout: TIMEOUT, ..Keepalive::default() };
        let mut ping_pong = h2::server::handshake(near).await.unwrap();
        let mut keepalives = Keepalives::new(ping_pong.ping_pong(), keepalive);
        let begun = Instant::now();
        let gone = poll_fn(|context| {
            let _ = ping_pong.poll_accept(context);
            keepalives.poll_timed_out(context)
        });
        let _ = tokio::time::timeout(10 * INTERVAL, gone).await;
        client.abort();
        begun.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_client_that_ignores_keepalive_pings_times_out() {
        // Uses simulated time.
        let unresponsive = gone_after(false, INTERVAL).await;
        assert!(unresponsive < INTERVAL + 2 * TIMEOUT, "{unresponsive:?}");
        assert!(gone_after(true, INTERVAL).await >= 10 * INTERVAL);
        assert!(
            gone_after(false, Duration::ZERO).await >= 10 * INTERVAL,
            "a zero interval disables pings"
        );
    }
}
