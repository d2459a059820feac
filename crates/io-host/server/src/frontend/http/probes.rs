//! The routes that need no user: health, version, metrics, and the problems of the start.

use super::health::{self, LIVE, READY};
use crate::auth::probe::Probe;
use crate::auth::service::zookeeper;
use api::etcd::error::Status;
use api::etcd::{STORAGE_VERSION, VERSION};
use axum::Router;
use axum::extract::{Extension, RawQuery, State};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use base::KeyspaceId;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, StatusCode};
use proto::metadata::{IDENTITY, KEYSPACE};
use serde::Serialize;
use serde_json::json;

/// Whether a request has come through the administration socket.
#[derive(Clone, Copy, Debug)]
pub(super) struct IsAdministrator(pub(super) bool);

/// Whether only a probe can have this path.
pub(super) fn has_path(path: &str) -> bool {
    matches!(
        path.split('/').nth(1),
        Some("health" | "livez" | "readyz" | "version" | "metrics" | "problems")
    )
}

pub(super) fn routes() -> Router<Probe> {
    let mut routes = Router::new()
        .route("/health", get(health))
        .route("/version", get(version))
        .route("/problems", post(problems))
        .route("/metrics", get(metrics));
    for (kind, all) in [("livez", LIVE), ("readyz", READY)] {
        let path = format!("/{kind}");
        let single =
            all.chunks(1).zip(all).map(|(one, check)| (format!("{path}/{}", check.name()), one));
        for (path, checks) in single.chain([(path.clone(), all)]) {
            let report = async move |State(probe): State<Probe>, RawQuery(query): RawQuery| {
                health::report(&probe, kind, checks, &query.unwrap_or_default()).await
            };
            routes = routes.route(&path, get(report));
        }
    }
    routes.method_not_allowed_fallback((StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n"))
}

/// Checks the keyspace that a proxy names in a header, or else the listener's. The listener of another keyspace responds with 503.
async fn health(
    State(mut probe): State<Probe>,
    headers: HeaderMap,
    RawQuery(query): RawQuery,
) -> (StatusCode, Response) {
    let own = probe.keyspace;
    if let Some(name) = headers.get(KEYSPACE) {
        probe.keyspace = KeyspaceId::named(&String::from_utf8_lossy(name.as_bytes()));
    }
    let outcome = match own == KeyspaceId::DEFAULT || own == probe.keyspace {
        true => health::check_all(&probe, &query.unwrap_or_default()).await,
        false => Err(Status::OTHER_KEYSPACE.text.into_owned()),
    };
    probe.dispatcher.metrics().checked(outcome.is_ok());
    match outcome {
        Ok(()) => (StatusCode::OK, json(&json!({ "health": "true", "reason": "" }))),
        Err(why) => {
            (StatusCode::SERVICE_UNAVAILABLE, json(&json!({ "health": "false", "reason": why })))
        }
    }
}

async fn version(State(probe): State<Probe>) -> Response {
    /// The fields have etcd's order.
    #[derive(Serialize)]
    struct Versions<'a> {
        etcdserver: &'a str,
        etcdcluster: &'a str,
        storage: &'a str,
    }
    let cluster = format!("{}.0", VERSION.rsplit_once('.').map_or(VERSION, |(minor, _)| minor));
    let identity = probe.identity().map(|it| [(IDENTITY, it.to_string())]);
    let versions =
        Versions { etcdserver: VERSION, etcdcluster: &cluster, storage: STORAGE_VERSION };
    (identity, json(&versions)).into_response()
}

/// A login needs the quorum that these problems prevent. Only the administration socket shows them.
async fn problems(
    State(probe): State<Probe>,
    Extension(IsAdministrator(is_administrator)): Extension<IsAdministrator>,
) -> String {
    if !is_administrator {
        return String::new();
    }
    let problems = probe.dispatcher.node_view().starter.machine().problems();
    Vec::from_iter(problems.iter().map(ToString::to_string)).join("\n")
}

async fn metrics(State(probe): State<Probe>) -> Response {
    const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    let figures = match probe.dispatcher.metrics().zookeeper.is_served {
        true => zookeeper::report(&probe.dispatcher, 0).await.figures(),
        false => Vec::new(),
    };
    let Some(text) = probe.metrics(&figures).await else {
        return (StatusCode::SERVICE_UNAVAILABLE, "the server is stopping\n").into_response();
    };
    ([(CONTENT_TYPE, OPEN_METRICS)], text).into_response()
}

fn json(value: &impl Serialize) -> Response {
    let text = serde_json::to_string(value).unwrap_or_default();
    ([(CONTENT_TYPE, "application/json")], text).into_response()
}
