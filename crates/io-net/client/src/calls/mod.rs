//! Sends the protocol's messages: [`Client::send`](crate::Client::send) for each unary call, and the streams. Uses `retry` and `members`.

/// A closure that sends `$request` with this method of a stub, each time that it is given a connection.
macro_rules! rpc {
    ($stub:ident::$method:ident($request:expr)) => {
        |connection| {
            let request = $request;
            async move { $stub::new(connection).$method(request).await }
        }
    };
}

pub(crate) mod admin;
pub(crate) mod kv;
pub(crate) mod lease;
pub(crate) mod send;
pub(crate) mod sequence;
pub(crate) mod snapshot;
pub(crate) mod watch;
