//! Forwards the dashboard's API requests to an available node.

use crate::dev::actions::running;
use crate::dev::cluster::node::DevNode;
use crate::dev::cluster::state::ClusterDir;
use bytes::Bytes;
use http::header::HOST;
use http::{HeaderValue, Request, Response};
use http_body_util::{Either, Full};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use ingress::forwarded::VIA;
use ingress::task;
use std::cmp::Reverse;
use std::error::Error;
use std::time::Duration;
use tokio::time::sleep;

/// How often an in-flight request checks that its node is still running.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

type RequestBody = Either<Full<Bytes>, Incoming>;

/// Sends a request to the best available node, without retries. If that node is paused or killed,
/// the request fails or its response is cut short.
pub(super) async fn to_node(
    home: &ClusterDir,
    request: Request<RequestBody>,
) -> Result<Response<Incoming>, String> {
    let node = best_node(home).ok_or("no member is running")?;
    let outcome = tokio::select! {
        outcome = send(home, &node, request) => outcome.map_err(|why| why.to_string()),
        () = stopped(home.clone(), node.clone()) => Err("it was paused or stopped".into()),
    };
    outcome.map_err(|why| format!("{} is not responding: {why}", node.name))
}

/// Picks the running node with the lowest delay on the largest side of the partition.
fn best_node(home: &ClusterDir) -> Option<DevNode> {
    let state = home.load_existing().ok()?;
    let nodes = running(&state);
    let faults = &state.faults;
    let rank = |node: &&DevNode| {
        let side = nodes.iter().filter(|other| !faults.separates(&node.name, &other.name)).count();
        (Reverse(side), faults.slow.get(&node.name))
    };
    nodes.iter().min_by_key(rank).cloned()
}

async fn stopped(home: ClusterDir, node: DevNode) {
    loop {
        sleep(POLL_INTERVAL).await;
        if !home.load_existing().is_ok_and(|state| running(&state).contains(&node)) {
            return;
        }
    }
}

async fn send(
    home: &ClusterDir,
    node: &DevNode,
    mut request: Request<RequestBody>,
) -> Result<Response<Incoming>, Box<dyn Error + Send + Sync>> {
    request.headers_mut().insert(HOST, HeaderValue::from_str(&node.client())?);
    // The `trimaran-via` header stops the node from authenticating the request as root based on
    // the `dev` client certificate.
    request.headers_mut().insert(VIA, HeaderValue::from_static("dev"));
    let security = node.transport().map_err(|failure| failure.words())?.security;
    let socket =
        tls::dial(security.as_deref(), &format!("{}://{}", node.scheme(), node.client())).await?;
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(socket)).await?;
    let stopped = stopped(home.clone(), node.clone());
    task::spawn(async move {
        tokio::select! {
            _ = connection => {}
            () = stopped => {}
        }
    });
    Ok(sender.send_request(request).await?)
}
