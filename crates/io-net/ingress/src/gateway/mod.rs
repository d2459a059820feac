//! Serves the etcd JSON API under `/v3/` (docs/design/apis.md).
//!
//! Each call is translated to gRPC and sent over an in-memory HTTP/2 connection. The host (the
//! server or the proxy) serves it like a network connection from the same client, so permissions,
//! budgets, retries and auditing work exactly as they do for gRPC.

mod allowance;
mod call;
mod input;
mod methods;
mod output;

pub use allowance::{Allowance, Reserved};
use bytes::Bytes;
pub use call::strip_metadata_prefix;
use futures_util::future::BoxFuture;
use h2::client::SendRequest;
use http::request::Parts;
use http::{Method, Response};
pub use input::RequestBody;
pub(crate) use output::rejection;
pub use output::{ResponseBody, whole};
use std::fmt;
use std::sync::Arc;
use tokio::io::{DuplexStream, duplex};
use tokio::sync::Mutex;
use tonic::Status;

/// The buffer size of the in-memory connection in each direction, and the flow control window for
/// the responses of one call. They are small, because the host's fixed charges must cover them.
const PIPE_BYTES: usize = 16 << 10;
const STREAM_WINDOW_BYTES: u32 = 16 << 10;
/// All calls together cannot fill this window, so an unread call does not block the others.
const CONNECTION_WINDOW_BYTES: u32 = 1 << 30;

/// The memory of the in-memory connection, with both of its ends. The host must charge it.
pub const CONNECTION_BYTES: usize = 96 << 10;

/// The JSON gateway for one client connection.
pub struct Gateway {
    serve_grpc: Box<dyn Fn(DuplexStream) + Send + Sync>,
    /// The in-memory connection, which is opened on the first call.
    connection: Mutex<Option<SendRequest<Bytes>>>,
}

impl fmt::Debug for Gateway {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Gateway").finish_non_exhaustive()
    }
}

/// Returns true if this path belongs to the gateway.
#[must_use]
pub fn has_path(path: &str) -> bool {
    methods::without_version(path).is_some()
}

impl Gateway {
    /// Creates a gateway. `serve_grpc` must spawn a task that serves gRPC on the given stream, on
    /// behalf of this connection's client.
    pub fn new(serve_grpc: impl Fn(DuplexStream) + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self { serve_grpc: Box::new(serve_grpc), connection: Mutex::default() })
    }

    /// Serves a request that has passed [`crate::guard::Guard`]. Dropping the future or the
    /// response body cancels the call.
    pub fn serve(
        self: Arc<Self>,
        parts: Parts,
        body: RequestBody,
        allowance: Allowance,
    ) -> BoxFuture<'static, Response<ResponseBody>> {
        // Without the box, the server and the proxy would each compile the whole gateway.
        Box::pin(self.respond(parts, body, allowance))
    }

    async fn respond(
        self: Arc<Self>,
        mut parts: Parts,
        body: RequestBody,
        allowance: Allowance,
    ) -> Response<ResponseBody> {
        strip_metadata_prefix(&mut parts.headers);
        match (methods::find(parts.uri.path()), &parts.method) {
            (None, _) => output::error(&Status::not_found("Not Found"), false),
            (Some(_), &Method::OPTIONS) => Response::default(),
            (Some(method), &Method::POST) => {
                let called =
                    call::run(self.connect(), method, &parts.headers, body, allowance).await;
                called.unwrap_or_else(|why| output::error(&why, method.has_response_stream()))
            }
            (Some(_), _) => {
                let why = Status::unimplemented(
                    "Method Not Allowed; use POST. WebSockets are not supported",
                );
                output::error(&why, false)
            }
        }
    }

    /// Returns the connection to the host, reconnecting if necessary. The host closes a connection
    /// that stays unauthenticated for too long.
    async fn connect(&self) -> Result<SendRequest<Bytes>, h2::Error> {
        let mut connection = self.connection.lock().await;
        if let Some(open) = connection.clone()
            && let Ok(ready) = open.ready().await
        {
            return Ok(ready);
        }
        let (near, far) = duplex(PIPE_BYTES);
        (self.serve_grpc)(far);
        let mut builder = crate::http2::client();
        builder
            .initial_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        let (sender, driver) = builder.handshake(near).await?;
        crate::task::spawn(async { _ = driver.await });
        connection.insert(sender).clone().ready().await
    }
}
