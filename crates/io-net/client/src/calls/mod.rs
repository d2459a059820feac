//! The low-level gRPC API: [`Client::send`](crate::Client::send) for unary calls, plus the
//! streaming calls. Uses `retry` and `members`.

/// Builds a closure that takes a connection and sends `$request` over it using the given stub
/// method.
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
