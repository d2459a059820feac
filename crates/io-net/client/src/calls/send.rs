//! Defines the one way to make a unary call of the protocol.

use crate::client::Client;
use crate::error::Error;

/// A request that [`Client::send`] takes: those of the modules [`wire`](crate::wire) and [`own`](crate::own), and
/// [`AtLevel`](crate::AtLevel).
pub trait Call: Send {
    /// What the cluster responds with.
    type Response;

    /// Makes the call, with the retries that are safe for it.
    #[doc(hidden)]
    fn send(self, client: &Client) -> impl Future<Output = Result<Self::Response, Error>> + Send;
}

impl Client {
    /// Sends a request of the protocol, and returns its response. The implementors of [`Call`] list the requests.
    ///
    /// A read is retried at other members. A write takes effect at most once: see [`Error::UnknownOutcome`].
    pub fn send<C: Call>(
        &self,
        request: C,
    ) -> impl Future<Output = Result<C::Response, Error>> + Send {
        request.send(self)
    }
}
