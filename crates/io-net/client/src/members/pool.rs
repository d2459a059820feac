//! Manages the connection to one member.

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
    /// The number of responses received from this member, plus the number of connections dropped as
    /// unresponsive.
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

    /// Returns the connection, opening it if necessary. An error means that no request was sent.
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

    /// Drops the connection if the response count is still `responses`. Of all the calls waiting on
    /// a dead connection, only the first drops it, so that the others cannot drop its replacement.
    pub(crate) async fn disconnect_if_unresponsive(&self, responses: u64) {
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

/// Classifies the failure of an attempt that could not open a connection.
pub(crate) fn unsent(why: String, error: &(dyn std::error::Error + 'static)) -> Failure<Status> {
    if TlsFailure::of(error).is_some() { Failure::Handshake(why) } else { Failure::Unsent(why) }
}

/// Returns the message of the innermost error, which is the most actionable one.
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
    async fn unresponsive_connection_is_closed_once_and_a_responsive_one_is_kept() {
        let timeouts = Timeouts::default();
        let transport = Transport::default();
        let slot =
            MemberSlot::new("127.0.0.1:1", &timeouts, &transport).expect("the address is valid");
        let lazy = tonic::transport::Endpoint::from_static("http://127.0.0.1:1");
        let open = async || *slot.channel.lock().await = Some(lazy.connect_lazy());
        let is_open = async || slot.channel.lock().await.is_some();
        open().await;
        let begun = slot.responses();
        slot.disconnect_if_unresponsive(begun).await;
        assert!(!is_open().await);
        open().await;
        slot.disconnect_if_unresponsive(begun).await;
        assert!(is_open().await, "the replacement connection must be kept");
        let begun = slot.responses();
        slot.record_response();
        slot.disconnect_if_unresponsive(begun).await;
        assert!(is_open().await, "a responsive connection must be kept");
    }
}
