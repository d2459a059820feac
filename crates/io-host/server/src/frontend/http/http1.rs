//! Serves one HTTP/1 connection.

use super::probes::text;
use super::{HttpClient, HttpRoutes};
use crate::transport::admission::Admission;
use crate::transport::budget::budgets::Budgets;
use crate::transport::budget::share::Shares;
use crate::transport::client_socket::ClientSocket;
use crate::transport::watchdog::Watchdog;
use http::{HeaderValue, Request, StatusCode, header};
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
use tracing::{debug, info, warn};

/// Timeout for receiving a request's headers.
const HEADERS_TIMEOUT: Duration = Duration::from_secs(30);

const BUFFER_BYTES_MAX: usize = 16 << 10;

/// Serves the connection until the client disconnects, the connection is evicted, or the server
/// stops.
pub(in crate::frontend) async fn serve(
    admission: Arc<Admission>,
    stream: ClientSocket,
    client: HttpClient,
    budgets: Arc<Budgets>,
    routes: Arc<HttpRoutes>,
) {
    let shares = Mutex::new(Shares::new(budgets, Arc::clone(&stream.traffic)));
    let from = client.origin.from;
    let traffic = Arc::clone(&stream.traffic);
    let mut watchdog = Watchdog::new();
    let stalled = poll_fn(|context| watchdog.poll_stalled(context, &traffic, &shares.lock()));
    let service = service_fn(|request: Request<Incoming>| {
        let (parts, body) = request.into_parts();
        let mut shares = shares.lock();
        let (share, response) =
            routes.route(&client, &mut shares, parts, RequestBody::of_http1(body));
        let is_admitted = share.is_none_or(|share| admission.admit(share.callers));
        admission.on_probe();
        async move {
            if !is_admitted {
                let mut rejection = text(StatusCode::SERVICE_UNAVAILABLE, "too many connections\n");
                rejection
                    .headers_mut()
                    .insert(header::CONNECTION, HeaderValue::from_static("close"));
                return Ok(rejection.map(whole));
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
        ended = connection.as_mut() => return match ended {
            Err(why) if why.is_parse() => info!(%from, %why, "closed client connection: invalid HTTP request"),
            // This includes the timeout of an idle connection, which is routine.
            Err(why) => debug!(%from, %why, "closed client connection"),
            Ok(()) => {}
        },
        () = stalled => return warn!(%from, "closed client connection: the client is not reading its responses"),
        () = admission.evicted() => return,
        () = client.origin.revoked() => return warn!(%from, "closed client connection: the certificate has been revoked"),
        () = routes.dispatcher.closing() => connection.as_mut().graceful_shutdown(),
    }
    let _ = connection.await;
}
