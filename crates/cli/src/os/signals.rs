//! Listens for termination signals.

use super::platform;
use crate::failure::Failure;
use std::future::poll_fn;
use std::task::Poll;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// A listener for termination signals. Once it exists, those signals no longer terminate the
/// process.
#[derive(Debug)]
pub(crate) struct Stop {
    signals: Vec<Listener>,
}

#[derive(Debug)]
struct Listener {
    kind: SignalKind,
    signal: Signal,
}

impl Stop {
    /// Listens for SIGTERM and SIGINT.
    pub(crate) fn listen() -> Result<Self, Failure> {
        Self::listen_to([])
    }

    /// Also listens for SIGHUP and SIGQUIT, unless they are being ignored, as they are under
    /// `nohup`.
    pub(crate) fn listen_with_terminal() -> Result<Self, Failure> {
        let is_heeded = |kind: &SignalKind| !platform::is_signal_ignored(kind.as_raw_value());
        Self::listen_to([SignalKind::hangup(), SignalKind::quit()].into_iter().filter(is_heeded))
    }

    fn listen_to(more: impl IntoIterator<Item = SignalKind>) -> Result<Self, Failure> {
        let kinds = [SignalKind::terminate(), SignalKind::interrupt()].into_iter().chain(more);
        let signals = kinds
            .map(|kind| signal(kind).map(|signal| Listener { kind, signal }))
            .collect::<Result<_, _>>();
        Ok(Self {
            signals: signals.map_err(|error| Failure::io("install signal handlers", &error))?,
        })
    }

    /// Waits for the next signal.
    pub(crate) async fn requested(&mut self) {
        self.next().await;
    }

    /// Waits for the next signal and returns its kind.
    pub(crate) async fn next(&mut self) -> SignalKind {
        poll_fn(|context| {
            for Listener { kind, signal } in &mut self.signals {
                if signal.poll_recv(context).is_ready() {
                    return Poll::Ready(*kind);
                }
            }
            Poll::Pending
        })
        .await
    }
}
