//! The short calls for keys. Each returns a request that takes options and is sent by `.await`. Uses `calls`.

/// Makes a request awaitable: `.await` runs its method `send`. Adds the option `timeout`.
macro_rules! awaitable {
    ($request:ident -> $response:ty) => {
        impl $request {
            /// Sets the deadline of this call, retries included, in place of the client's.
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
            /// Selects all keys that begin with the key. The empty key selects all keys.
            pub fn prefix(self) -> Self {
                let end = crate::keys::entry::prefix_end(&self.request.key);
                self.up_to(end)
            }

            /// Selects the keys from the key up to `end`, which is excluded. `"\0"` is no end.
            pub fn up_to(mut self, end: impl AsRef<[u8]>) -> Self {
                if self.request.key.is_empty() {
                    // The smallest key; the protocol has no empty one.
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
