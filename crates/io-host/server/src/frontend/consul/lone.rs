//! Serves `consul members` on a server that has not joined a cluster yet. Health checks use this
//! command, and a deployment may start the other servers only after the check passes.

use super::http::head_and_body;
use crate::lane::node_view::NodeView;
use api::consul::{Reply, lone_server};
use base::KeyspaceId;
use bytes::Bytes;
use config::ServerConfig;
use futures_util::future::ok;
use http::request::Parts;
use http::{Method, Request, Response, Uri};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use ingress::gateway::whole;
use ingress::guard::{Guard, Target};
use model::{RequestError, Unavailable};
use std::convert::Infallible;
use std::path::PathBuf;
use tls::Stream;
use tokio::io::{AsyncBufReadExt, BufReader};

/// Maximum size of a request's headers.
const HEAD_BYTES_MAX: u32 = 16 << 10;

/// Maximum number of concurrent requests per connection.
const STREAMS_MAX: u32 = 16;

/// Serves a member list that contains only this server, built from its configuration.
#[derive(Debug)]
pub(crate) struct LoneServer {
    members: Response<Bytes>,
    guard: Guard,
    data_dir: PathBuf,
}

impl LoneServer {
    pub(crate) fn new(config: &ServerConfig) -> Self {
        let url = config.initial_advertise_peer_urls.first();
        let url: Uri = url.and_then(|it| it.parse().ok()).unwrap_or_default();
        let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
        let port = url.port_u16().unwrap_or(0);
        let members = lone_server(&config.name, host, port, &config.consul.settings.datacenter);
        Self {
            members: head_and_body(members, None),
            guard: config.completed_guard(),
            data_dir: config.data_dir.clone(),
        }
    }

    /// Responds to a member list request if the lane is running but still waiting for the other
    /// initial members. Returns `None` otherwise.
    pub(in crate::frontend) fn respond_as_initial_member(
        &self,
        parts: &Parts,
        view: &NodeView,
    ) -> Option<Response<Bytes>> {
        let is_leaderless = || view.leaderless().borrow().contains_key(&KeyspaceId::DEFAULT);
        (requests_members(parts) && is_leaderless() && data_dir::awaits_peers(&self.data_dir))
            .then(|| self.members.clone())
    }

    /// Serves a connection before the lane has started. The caller must enforce a timeout.
    pub(crate) async fn serve(&self, stream: Stream) -> Option<()> {
        let is_secure = stream.is_secure();
        let mut stream = BufReader::new(stream);
        // Close the connection after the first response, so that the client's next request can
        // reach the lane once it runs.
        if !stream.fill_buf().await.ok()?.starts_with(b"PRI ") {
            let service =
                service_fn(|it| ok::<_, Infallible>(self.respond(it, is_secure).map(whole)));
            let mut builder = http1::Builder::new();
            builder.keep_alive(false).max_buf_size(HEAD_BYTES_MAX as usize);
            return builder.serve_connection(TokioIo::new(stream), service).await.ok();
        }
        let mut builder = h2::server::Builder::new();
        builder.max_header_list_size(HEAD_BYTES_MAX).max_concurrent_streams(STREAMS_MAX);
        let mut connection = builder.handshake(stream).await.ok()?;
        loop {
            let (request, mut sender) = connection.accept().await?.ok()?;
            let (head, body) = self.respond(request, is_secure).into_parts();
            let head = Response::from_parts(head, ());
            sender.send_response(head, false).ok()?.send_data(body, true).ok()?;
            connection.graceful_shutdown();
        }
    }

    /// Responds to a member list request. All other requests fail, so that no readiness probe can
    /// pass.
    fn respond<B>(&self, request: Request<B>, is_secure: bool) -> Response<Bytes> {
        let (parts, _) = request.into_parts();
        let rejection = match self.guard.check(&parts, Target::Api, is_secure) {
            Ok(_) if requests_members(&parts) => return self.members.clone(),
            Ok(_) => RequestError::from(Unavailable::NoLeader).into(),
            Err(rejected) => Reply::error(rejected.status().as_u16(), ""),
        };
        head_and_body(rejection, None)
    }
}

fn requests_members(parts: &Parts) -> bool {
    parts.method == Method::GET && parts.uri.path() == "/v1/agent/members"
}
