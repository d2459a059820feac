//! Defines [`Client::send`], the entry point for all unary gRPC calls.

use crate::client::Client;
use crate::error::Error;

/// A request that can be passed to [`Client::send`].
///
/// This is implemented for requests in the [`wire`](crate::wire) and [`own`](crate::own) modules,
/// and for [`AtLevel`](crate::AtLevel).
pub trait Call: Send {
    /// The response type of the request.
    type Response;

    /// Makes the call, retrying when it is safe to do so.
    #[doc(hidden)]
    fn send(self, client: &Client) -> impl Future<Output = Result<Self::Response, Error>> + Send;
}

impl Client {
    /// Sends a raw gRPC request and returns its response. See the implementors of [`Call`] for the
    /// supported requests.
    ///
    /// Reads are retried on other members. Writes are applied at most once; see
    /// [`Error::UnknownOutcome`].
    pub fn send<C: Call>(
        &self,
        request: C,
    ) -> impl Future<Output = Result<C::Response, Error>> + Send {
        request.send(self)
    }
}
