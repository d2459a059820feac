//! Serves one HTTP/1 connection.

use super::probes::text;
use super::{HttpClient, HttpRoutes};
use crate::transport::budget::share::{Budgets, Shares};
use crate::transport::client_socket::ClientSocket;
use crate::transport::slots::Http1Slot;
use crate::transport::watchdog::Watchdog;
use http::{Request, StatusCode};
use hyper::body::Incoming;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use ingress::gateway::{RequestBody, whole};
use parking_lot::Mutex;
use std::convert::Infallible;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

/// Timeout for receiving a request's headers.
const HEADERS_TIMEOUT: Duration = Duration::from_secs(30);

const BUFFER_BYTES_MAX: usize = 16 << 10;

/// Serves the connection until the client disconnects, the connection is evicted, or the server
/// stops.
pub(in crate::frontend) async fn serve(
    stream: ClientSocket,
    client: HttpClient,
    slot: Http1Slot,
    budgets: Arc<Budgets>,
    routes: HttpRoutes,
) {
    let shares = Mutex::new(Shares::new(budgets, Arc::clone(&stream.traffic)));
    let traffic = Arc::clone(&stream.traffic);
    let mut watchdog = Watchdog::new();
    let stalled = poll_fn(|context| watchdog.poll_stalled(context, &traffic, &shares.lock()));
    let service = service_fn(|request: Request<Incoming>| {
        let (parts, body) = request.into_parts();
        let mut shares = shares.lock();
        let (share, response) =
            routes.route(&client, &mut shares, parts, RequestBody::of_http1(body));
        let is_admitted = slot.admit(share.is_some());
        async move {
            if !is_admitted {
                return Ok(
                    text(StatusCode::SERVICE_UNAVAILABLE, "too many connections\n").map(whole)
                );
            }
            Ok::<_, Infallible>(response.await)
        }
    });
    let mut builder = Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(HEADERS_TIMEOUT);
    builder.max_buf_size(BUFFER_BYTES_MAX);
    let mut connection = std::pin::pin!(builder.serve_connection(TokioIo::new(stream), service));
    tokio::select! {
        // Poll the connection first. The first request has usually arrived already, so the
        // connection is never counted as idle.
        biased;
        // A client error only closes this connection.
        _ = connection.as_mut() => return,
        () = stalled => return,
        () = slot.evicted() => return,
        () = client.origin.revoked() => return,
        () = routes.dispatcher.closing() => connection.as_mut().graceful_shutdown(),
    }
    let _ = connection.await;
}
