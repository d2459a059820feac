//! Serves the dashboard under `/ui`. The `dashboard` crate contains its files and logic. Uses
//! `etcd` and `admin` to build reports, and `peer` to query the other members.

mod report;
mod survey;
pub(super) mod views;

use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::auth::probe::Probe;
use crate::peer::PeerConnections;
use api::etcd::error::Code;
use base::KeyspaceId;
use bytes::Bytes;
use config::ServerConfig;
use dashboard::site::{self, Site};
use http::{Response, StatusCode};
use metadata::users::Need;
use node::event::Caller;
use proto::access::RouteClass;
pub(crate) use report::keep_sampling;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use survey::Surveyor;
use tokio::time::Instant;

/// Timeout for checking a caller's permissions. The check can block, for example while the node
/// cannot confirm that its user data is current.
const RIGHTS_TIMEOUT: Duration = Duration::from_secs(2);

/// The dashboard of one node.
#[derive(Debug)]
pub(crate) struct Dashboard {
    pub(super) site: Site,
    name: String,
    /// The name and the first URL of each keyspace that has a listener.
    endpoints: Vec<(String, String)>,
    surveyor: Arc<Surveyor>,
}

impl Dashboard {
    /// Creates the dashboard, or returns `None` if it is disabled.
    pub(crate) fn new(
        config: &ServerConfig,
        probe: Probe,
        peers: Arc<PeerConnections>,
    ) -> Option<Self> {
        let default =
            config.advertise_client_urls.iter().map(|url| ("default".to_owned(), url.clone()));
        let endpoints: Vec<_> =
            default.chain(config.advertise_keyspace_urls.iter().cloned()).collect();
        let site = config.dashboard.clone()?;
        let surveyor = Arc::new(Surveyor::new(probe, peers));
        Some(Self { site, name: config.name.clone(), endpoints, surveyor })
    }

    /// Describes the caller's session on the listener for `keyspace`. `call` is `None` for an
    /// unauthenticated caller.
    pub(super) async fn session(
        &self,
        dispatcher: &Dispatcher,
        keyspace: KeyspaceId,
        call: Option<Call>,
    ) -> Response<Bytes> {
        let endpoint = self.endpoints.iter().find(|(name, _)| KeyspaceId::named(name) == keyspace);
        let rejects = |class| {
            call.as_ref()
                .is_some_and(|it| !RouteClass::is_served_at(class, dispatcher.gate.level_for(it)))
        };
        let closed = json!({
            "etcd": rejects(RouteClass::EtcdData),
            "views": rejects(RouteClass::Administration),
        });
        let mut user = None;
        let mut is_confirmed = true;
        if let Some(call) = call
            && let Caller::User { name, .. } = call.caller().clone()
        {
            // The user may have been deleted or changed their password since logging in.
            let rejection = check_user(dispatcher, call).await.err().map(|(status, _)| status);
            is_confirmed = rejection != Some(StatusCode::SERVICE_UNAVAILABLE);
            user = (rejection.is_none() || !is_confirmed)
                .then(|| String::from_utf8_lossy(&name).into_owned());
        }
        let session = json!({
            "version": env!("CARGO_PKG_VERSION"),
            "node": self.name,
            "endpoint": endpoint.map(|(_, url)| url),
            "keyspace": endpoint.filter(|_| keyspace != KeyspaceId::DEFAULT).map(|(name, _)| name),
            "is_read_only": self.site.is_read_only,
            "has_users": dispatcher.gate.requires_users(),
            "closed": closed,
            "user": user,
            "is_confirmed": is_confirmed,
        });
        site::json(session.to_string())
    }

    /// Returns the cluster overview. Like `status` and `events`, it is available to any user.
    pub(super) async fn cluster(&self, dispatcher: &Dispatcher, call: Call) -> Response<Bytes> {
        if let Err((status, why)) = check_user(dispatcher, call).await {
            return site::error(status, &why);
        }
        match Arc::clone(&self.surveyor).view().await {
            Ok(view) => site::json(view),
            Err(why) => site::error(StatusCode::SERVICE_UNAVAILABLE, &why),
        }
    }
}

/// Checks that the caller is a valid user, if authentication is enabled.
async fn check_user(dispatcher: &Dispatcher, call: Call) -> Result<(), (StatusCode, String)> {
    let call = call.until(Some(Instant::now() + RIGHTS_TIMEOUT));
    dispatcher.permit(&call, Need::User, "Dashboard", "").await.map_err(|why| {
        let status = match why.code {
            Code::PermissionDenied => StatusCode::FORBIDDEN,
            Code::Unauthenticated | Code::InvalidArgument => StatusCode::UNAUTHORIZED,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        (status, why.text.into_owned())
    })
}
