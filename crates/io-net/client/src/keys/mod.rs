//! The high-level key-value API. Each method returns a request builder that is sent when it is
//! awaited. Uses `calls`.

/// Implements `IntoFuture` for a request by calling its `send` method, and adds a `timeout` option.
macro_rules! awaitable {
    ($request:ident -> $response:ty) => {
        impl $request {
            /// Overrides the client's timeout for this call. The timeout includes retries.
            pub fn timeout(mut self, timeout: std::time::Duration) -> Self {
                self.client.timeouts.command = timeout.min(crate::timeouts::TIMEOUT_MAX);
                self
            }
        }

        impl IntoFuture for $request {
            type Output = Result<$response, crate::error::Error>;
            type IntoFuture = std::pin::Pin<Box<dyn Future<Output = Self::Output> + Send>>;

            fn into_future(self) -> Self::IntoFuture {
                Box::pin(self.send())
            }
        }
    };
}

/// Adds the options that widen a request from one key to a range of keys.
macro_rules! ranged {
    ($request:ident) => {
        impl $request {
            /// Treats the key as a prefix, and selects all keys that start with it. An empty prefix
            /// selects all keys.
            pub fn prefix(self) -> Self {
                let end = crate::keys::entry::prefix_end(&self.request.key);
                self.up_to(end)
            }

            /// Selects the range from the key (inclusive) to `end` (exclusive). An `end` of `"\0"`
            /// means no upper bound.
            pub fn up_to(mut self, end: impl AsRef<[u8]>) -> Self {
                if self.request.key.is_empty() {
                    // The protocol does not allow an empty key, so use the smallest valid one.
                    self.request.key = bytes::Bytes::from_static(&[0]);
                }
                self.request.range_end = crate::keys::entry::copy(end);
                self
            }
        }
    };
}

pub(crate) mod condition;
pub(crate) mod entry;
pub(crate) mod get;
pub(crate) mod txn;
pub(crate) mod watch;
pub(crate) mod write;
