//! The methods of [`Client`](crate::Client), one file for each service. Uses `retry` and `members`.

/// A closure that sends `$request` with this method of a stub, each time that it is given a connection.
macro_rules! rpc {
    ($stub:ident::$method:ident($request:expr)) => {
        |connection| {
            let request = $request;
            async move { $stub::new(connection).$method(request).await }
        }
    };
}

pub(crate) mod cluster;
pub(crate) mod extensions;
pub(crate) mod kv;
pub(crate) mod lease;
pub(crate) mod maintenance;
pub(crate) mod sequence;
pub(crate) mod snapshot;
pub(crate) mod users;
pub(crate) mod watch;
