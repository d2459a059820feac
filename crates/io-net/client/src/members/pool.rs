//! Keeps the connection to one member.

use crate::error::Error;
use crate::members::connector::Transport;
use crate::members::endpoint::{self, Dialer};
use crate::timeouts::Timeouts;
use client_core::{Failure, Link};
use std::sync::atomic::{AtomicU64, Ordering};
use tls::TlsFailure;
use tonic::Status;
use tonic::transport::Channel;

/// One member's address and connection.
#[derive(Debug)]
pub(crate) struct MemberSlot {
    pub(crate) name: String,
    timeouts: Timeouts,
    transport: Transport,
    pub(crate) dialer: Dialer,
    channel: tokio::sync::Mutex<Option<Channel>>,
    /// Counts responses on all connections to it, plus connections dropped as unresponsive.
    responses: AtomicU64,
}

impl Link for MemberSlot {
    fn url(&self) -> &str {
        &self.name
    }

    fn sibling(&self, url: &str) -> Option<Self> {
        Self::new(url, &self.timeouts, &self.transport).ok()
    }

    fn has_tls(&self, url: &str) -> bool {
        url.split_once("://").map_or(self.transport.secure, |(scheme, _)| scheme == "https")
    }
}

impl MemberSlot {
    pub(crate) fn new(
        name: &str,
        timeouts: &Timeouts,
        transport: &Transport,
    ) -> Result<Self, Error> {
        let dialer = endpoint::parse(name, timeouts, transport)?;
        Ok(Self {
            name: name.to_owned(),
            timeouts: *timeouts,
            transport: transport.clone(),
            dialer,
            channel: tokio::sync::Mutex::new(None),
            responses: AtomicU64::new(0),
        })
    }

    /// An open connection. An error means that none could be opened, so that
    /// nothing was sent.
    pub(crate) async fn channel(&self) -> Result<Channel, Failure<Status>> {
        let mut held = self.channel.lock().await;
        if let Some(channel) = held.as_ref() {
            return Ok(channel.clone());
        }
        let channel =
            self.dialer.connect().await.map_err(|error| unsent(root_cause(&*error), &*error))?;
        *held = Some(channel.clone());
        Ok(channel)
    }

    pub(crate) fn responses(&self) -> u64 {
        self.responses.load(Ordering::Relaxed)
    }

    pub(crate) fn record_response(&self) {
        self.responses.fetch_add(1, Ordering::Relaxed);
    }

    /// Drops the connection if the response count is still `responses`. Only one of the calls waiting on a dead
    /// connection succeeds here; the others must not drop its replacement.
    pub(crate) async fn disconnect_if_silent(&self, responses: u64) {
        let order = Ordering::Relaxed;
        if self.responses.compare_exchange(responses, responses + 1, order, order).is_ok() {
            self.disconnect().await;
        }
    }

    /// Drops a failed connection; the next call opens a new one.
    pub(crate) async fn disconnect(&self) {
        *self.channel.lock().await = None;
    }
}

/// The failure of an attempt whose connection could not be opened for this error.
pub(crate) fn unsent(why: String, error: &(dyn std::error::Error + 'static)) -> Failure<Status> {
    if TlsFailure::of(error).is_some() { Failure::Handshake(why) } else { Failure::Unsent(why) }
}

/// The innermost reason, which is the one a person can act on.
fn root_cause(error: &dyn std::error::Error) -> String {
    let mut innermost = error;
    while let Some(source) = innermost.source() {
        innermost = source;
    }
    innermost.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn silent_connection_is_closed_once_and_a_responsive_one_is_kept() {
        let timeouts = Timeouts::default();
        let transport = Transport::default();
        let slot = MemberSlot::new("127.0.0.1:1", &timeouts, &transport).expect("an address");
        let lazy = tonic::transport::Endpoint::from_static("http://127.0.0.1:1");
        let open = async || *slot.channel.lock().await = Some(lazy.connect_lazy());
        let is_open = async || slot.channel.lock().await.is_some();
        open().await;
        let begun = slot.responses();
        slot.disconnect_if_silent(begun).await;
        assert!(!is_open().await);
        open().await;
        slot.disconnect_if_silent(begun).await;
        assert!(is_open().await, "the next one is not theirs");
        let begun = slot.responses();
        slot.record_response();
        slot.disconnect_if_silent(begun).await;
        assert!(is_open().await, "it lives");
    }
}
