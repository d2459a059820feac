//! Serves health, version and metrics over HTTP/1, and builds these pages for HTTP/2 too.

use super::health;
use super::response::{HttpResponse, json, response_of, text};
use crate::auth::call::CallMetadata;
use crate::auth::dispatcher::Dispatcher;
use crate::transport::client_socket::ClientSocket;
use http::header::ALLOW;
use http::request::Parts;
use http::{HeaderValue, Method, Request, StatusCode};
use hyper::body::Incoming;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use node::event::{Body, Response};
use std::convert::Infallible;
use std::time::Duration;

/// How long the headers of a request may take.
const HEADERS_TIMEOUT: Duration = Duration::from_secs(30);

const BUFFER_BYTES_MAX: usize = 16 << 10;

const METRICS: HeaderValue =
    HeaderValue::from_static("application/openmetrics-text; version=1.0.0; charset=utf-8");

/// Serves until the client goes or the dispatcher closes.
pub(crate) async fn serve(stream: ClientSocket, dispatcher: Dispatcher) {
    let closing = dispatcher.closing();
    let service = service_fn(|request: Request<Incoming>| {
        let dispatcher = dispatcher.clone();
        async move { Ok::<_, Infallible>(page(&request.into_parts().0, &dispatcher).await) }
    });
    let mut builder = Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(HEADERS_TIMEOUT);
    builder.max_buf_size(BUFFER_BYTES_MAX);
    let mut connection = std::pin::pin!(builder.serve_connection(TokioIo::new(stream), service));
    tokio::select! {
        // A client error only closes this connection.
        _ = connection.as_mut() => return,
        () = closing => connection.as_mut().graceful_shutdown(),
    }
    let _ = connection.await;
}

/// The page that a request asks for.
pub(crate) async fn page(request: &Parts, dispatcher: &Dispatcher) -> HttpResponse {
    if request.method != Method::GET {
        let mut page = text(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n");
        page.headers_mut().insert(ALLOW, HeaderValue::from_static("GET"));
        return page;
    }
    let query = request.uri.query().unwrap_or_default();
    match request.uri.path() {
        "/health" => health::health(dispatcher, query).await,
        "/version" => json(StatusCode::OK, version()),
        "/metrics" => metrics(dispatcher).await,
        path => match health::checks(path) {
            Some(checks) => health::answer(dispatcher, &checks, query).await,
            None => text(StatusCode::NOT_FOUND, "404 page not found\n"),
        },
    }
}

fn version() -> String {
    use api::etcd::{STORAGE_VERSION, VERSION};
    let cluster = VERSION.rsplit_once('.').map_or(VERSION, |(minor, _)| minor);
    format!(
        r#"{{"etcdserver":"{VERSION}","etcdcluster":"{cluster}.0","storage":"{STORAGE_VERSION}"}}"#
    )
}

async fn metrics(dispatcher: &Dispatcher) -> HttpResponse {
    match dispatcher.request(CallMetadata::of_node().request(Body::Status), 0).await {
        Ok((Response::Status(status), _)) => response_of(
            StatusCode::OK,
            METRICS,
            dispatcher.metrics().text(&status, dispatcher.waits()).await,
        ),
        _ => text(StatusCode::SERVICE_UNAVAILABLE, "the server is stopping\n"),
    }
}
