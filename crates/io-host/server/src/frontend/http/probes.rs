//! The routes that require no authentication: health checks, version, metrics and startup problems.

use super::health::{self, HealthCheck, LIVE, READY};
use crate::auth::probe::Probe;
use crate::auth::service::zookeeper;
use api::etcd::error::Status;
use api::etcd::{STORAGE_VERSION, VERSION};
use base::KeyspaceId;
use bytes::Bytes;
use http::header::{ALLOW, CONTENT_LENGTH, CONTENT_TYPE};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use proto::metadata::{IDENTITY, KEYSPACE};
use serde::Serialize;
use serde_json::json;

type Response = http::Response<Bytes>;

/// The page that a path refers to.
enum Page {
    Health,
    Version,
    Problems,
    Metrics,
    /// `kind` is `livez` or `readyz`.
    Checks {
        kind: &'static str,
        checks: &'static [HealthCheck],
    },
}

/// Returns true if the path is reserved for probes.
pub(super) fn has_path(path: &str) -> bool {
    matches!(
        path.split('/').nth(1),
        Some("health" | "livez" | "readyz" | "version" | "metrics" | "problems")
    )
}

fn page_at(path: &str) -> Option<Page> {
    let one = |kind, all: &'static [HealthCheck]| {
        let name = path.strip_prefix(&format!("/{kind}/"))?;
        let check = all.iter().find(|it| it.name() == name)?;
        Some(Page::Checks { kind, checks: std::slice::from_ref(check) })
    };
    match path {
        "/health" => Some(Page::Health),
        "/version" => Some(Page::Version),
        "/problems" => Some(Page::Problems),
        "/metrics" => Some(Page::Metrics),
        "/livez" => Some(Page::Checks { kind: "livez", checks: LIVE }),
        "/readyz" => Some(Page::Checks { kind: "readyz", checks: READY }),
        _ => one("livez", LIVE).or_else(|| one("readyz", READY)),
    }
}

/// Responds to a request that no API has handled. `is_administrator` is true if it arrived on the
/// admin socket.
pub(super) async fn serve(probe: Probe, parts: Parts, is_administrator: bool) -> Response {
    let query = parts.uri.query().unwrap_or_default();
    let page = page_at(parts.uri.path());
    let allowed = if matches!(page, Some(Page::Problems)) { "POST" } else { "GET,HEAD" };
    let mut response = match page {
        None => not_found(),
        Some(_) if !allowed.split(',').any(|it| parts.method == it) => {
            let mut response = text(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n");
            response.headers_mut().insert(ALLOW, HeaderValue::from_static(allowed));
            response
        }
        Some(Page::Health) => health(probe, &parts.headers, query).await,
        Some(Page::Version) => version(&probe),
        Some(Page::Problems) => text(StatusCode::OK, problems(&probe, is_administrator)),
        Some(Page::Metrics) => metrics(&probe).await,
        Some(Page::Checks { kind, checks }) => {
            let (status, report) = health::report(&probe, kind, checks, query).await;
            text(status, report)
        }
    };
    if parts.method == Method::HEAD {
        response.body_mut().clear();
    }
    response
}

/// Checks the health of the keyspace that a proxy names in a header, or of the listener's keyspace
/// by default. Responds with 503 if the listener is dedicated to a different keyspace.
async fn health(mut probe: Probe, headers: &HeaderMap, query: &str) -> Response {
    let own = probe.keyspace;
    if let Some(name) = headers.get(KEYSPACE) {
        probe.keyspace = KeyspaceId::named(&String::from_utf8_lossy(name.as_bytes()));
    }
    let outcome = match own == KeyspaceId::DEFAULT || own == probe.keyspace {
        true => health::check_all(&probe, query).await,
        false => Err(Status::OTHER_KEYSPACE.text.into_owned()),
    };
    probe.dispatcher.metrics().counted.checked(outcome.is_ok());
    match outcome {
        Ok(()) => json(StatusCode::OK, &json!({ "health": "true", "reason": "" })),
        Err(why) => {
            json(StatusCode::SERVICE_UNAVAILABLE, &json!({ "health": "false", "reason": why }))
        }
    }
}

fn version(probe: &Probe) -> Response {
    /// The fields are in the same order as in etcd.
    #[derive(Serialize)]
    struct Versions<'a> {
        etcdserver: &'a str,
        etcdcluster: &'a str,
        storage: &'a str,
    }
    let cluster = format!("{}.0", VERSION.rsplit_once('.').map_or(VERSION, |(minor, _)| minor));
    let versions =
        Versions { etcdserver: VERSION, etcdcluster: &cluster, storage: STORAGE_VERSION };
    let mut response = json(StatusCode::OK, &versions);
    if let Some(identity) = probe.identity().and_then(|it| it.to_string().parse().ok()) {
        response.headers_mut().insert(IDENTITY, identity);
    }
    response
}

/// Lists the startup problems. They are only shown on the admin socket, since a login would need
/// the quorum that these problems prevent.
fn problems(probe: &Probe, is_administrator: bool) -> String {
    if !is_administrator {
        return String::new();
    }
    let problems = probe.dispatcher.node_view().starter.machine().problems();
    Vec::from_iter(problems.iter().map(ToString::to_string)).join("\n")
}

async fn metrics(probe: &Probe) -> Response {
    const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    let figures = match probe.dispatcher.metrics().zookeeper.is_served {
        true => zookeeper::report(&probe.dispatcher, 0).await.figures(),
        false => Vec::new(),
    };
    match probe.metrics(&figures).await {
        Some(metrics) => response(StatusCode::OK, OPEN_METRICS, metrics.into()),
        None => text(StatusCode::SERVICE_UNAVAILABLE, "the server is shutting down\n"),
    }
}

pub(super) fn not_found() -> Response {
    text(StatusCode::NOT_FOUND, "404 page not found\n")
}

pub(super) fn text(status: StatusCode, text: impl Into<Bytes>) -> Response {
    response(status, "text/plain; charset=utf-8", text.into())
}

fn json(status: StatusCode, value: &impl Serialize) -> Response {
    response(status, "application/json", serde_json::to_vec(value).unwrap_or_default().into())
}

fn response(status: StatusCode, content_type: &'static str, body: Bytes) -> Response {
    let length = body.len();
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response.headers_mut().insert(CONTENT_LENGTH, length.into());
    response
}
