//! The one entry of all listeners: it identifies a caller, gives it its share of the budgets, and audits refusals.

use super::audit::{Audit, PendingAudit};
use super::authenticator::Authenticator;
use super::authenticator::logins::Logins;
use super::call::Call;
use crate::error::ServerError;
use crate::metrics::Metrics;
use crate::transport::budget::share::{Share, Shares};
use crate::transport::identity::Origin;
use api::etcd::error::Status;
use config::ServerConfig;
use http::HeaderMap;
use metadata::protection::{AccessConfig, Protection};
use metadata::users::{Need, UsersQuery};
use node::event::{Caller, Request, StateQuery};
use proto::access::RouteClass;
use proto::cause::Cause;
use proto::trimaranpb::exposure::Level;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use tokio::sync::watch;

/// What a node knows about its callers.
#[derive(Debug)]
pub(crate) struct Gate {
    pub(super) authenticator: Arc<Authenticator>,
    pub(crate) access: AccessConfig,
    pub(crate) logins: Logins,
    audit: Option<Arc<Audit>>,
}

pub(super) const fn level_of(protection: Protection) -> Level {
    match protection {
        Protection::Open => Level::Open,
        Protection::ClosedExceptEtcd | Protection::Closed => Level::Closed,
    }
}

impl Gate {
    /// Opens the audit log, if there is one.
    pub(crate) fn new(
        config: &ServerConfig,
        authenticator: Arc<Authenticator>,
        logins: Logins,
        metrics: &Metrics,
    ) -> Result<Self, ServerError> {
        let lost = metrics.counted.audit_lost.clone();
        let audit =
            config.audit.clone().map(|it| Audit::open(it, Arc::clone(&authenticator), lost));
        Ok(Self {
            access: config.effective_access(),
            authenticator,
            logins,
            audit: audit.transpose()?.map(Arc::new),
        })
    }

    /// Identifies the caller of a request with these headers.
    pub(crate) fn authenticate(
        &self,
        origin: &Origin,
        headers: &HeaderMap,
    ) -> Result<Call, Status> {
        self.authenticator.authenticate(origin, headers)
    }

    /// Whether this node knows that callers need a user.
    pub(crate) fn requires_users(&self) -> bool {
        self.authenticator.is_enabled()
    }

    /// The level that this node enforces without users. It is not open while the node cannot know.
    pub(crate) fn protection(&self) -> Protection {
        self.known_protection().unwrap_or(Protection::Closed)
    }

    /// The same, or `None` while the node cannot know. The lane holds requests back or refuses them until then.
    pub(crate) fn known_protection(&self) -> Option<Protection> {
        *self.authenticator.protection.borrow()
    }

    /// Follows [`Self::known_protection`].
    pub(crate) fn protection_changes(&self) -> watch::Receiver<Option<Protection>> {
        self.authenticator.protection.subscribe()
    }

    /// Whether the caller has no user although it needs one.
    pub(crate) fn is_unauthenticated(&self, call: &Call) -> bool {
        matches!(call.caller(), Caller::Anonymous) && self.requires_users()
    }

    /// The share of the budgets that a call is charged to.
    pub(crate) fn share_of(&self, call: &Call, origin: &Origin, shares: &mut Shares) -> Arc<Share> {
        let from = call.address().unwrap_or(origin.from);
        match call.caller() {
            Caller::User { name, .. } | Caller::Token { name } => {
                shares.of_user(Some(name.clone()), from)
            }
            Caller::Administrator => shares.of_user(Some("root".into()), from),
            _ if self.requires_users() => shares.of_unauthenticated(from),
            _ => shares.of_user(None, from),
        }
    }

    /// The level that restricts this call. None restricts an administrator, or any caller in a cluster with users. While the node
    /// cannot know its level, the lane holds requests back, and the clients of an open cluster must not be refused.
    pub(crate) fn level_for(&self, call: &Call) -> Level {
        match self.known_protection() {
            Some(level) if level != Protection::Open && self.is_without_users(call) => {
                level_of(level)
            }
            _ => Level::Open,
        }
    }

    /// Whether the cluster is closed to this call of an HTTP route. The lane may not check again, so an unknown level refuses.
    pub(crate) fn refuses_route(&self, call: &Call, class: RouteClass) -> bool {
        !class.is_served_at(level_of(self.protection())) && self.is_without_users(call)
    }

    fn is_without_users(&self, call: &Call) -> bool {
        matches!(call.caller(), Caller::Anonymous) && !self.requires_users()
    }

    /// The share of a call of etcd's API or the dashboard, at its [level](Self::level_for). A caller that gets no keys must not
    /// use up what the clients of the other APIs need.
    pub(crate) fn share_at(
        &self,
        level: Level,
        call: &Call,
        origin: &Origin,
        shares: &mut Shares,
    ) -> Arc<Share> {
        if RouteClass::EtcdData.is_served_at(level) {
            self.share_of(call, origin, shares)
        } else {
            shares.of_unauthenticated(call.address().unwrap_or(origin.from))
        }
    }

    /// Audits a call that the cluster is closed to, and returns its error.
    pub(crate) fn refuse_closed(&self, call: &Call, path: &str) -> Status {
        if let Some(audit) = self.audit()
            && let Some(from) = call.address()
        {
            audit.unauthenticated(path, from, &Status::CLOSED.text);
        }
        Status::CLOSED
    }

    /// The audit log, if enabled.
    pub(crate) const fn audit(&self) -> Option<&Arc<Audit>> {
        self.audit.as_ref()
    }

    /// The record of a request, if the audit log may need one.
    pub(crate) fn begin_audit(&self, request: &Request) -> Option<PendingAudit> {
        self.audit()?.record(request)
    }

    /// Audits a call that was refused for its token, or for the lack of one, before it became a request.
    pub(crate) fn audit_unauthenticated(&self, path: &str, from: IpAddr, why: &Status) {
        if let Some(audit) = self.audit()
            && matches!(why.cause, Cause::InvalidToken | Cause::NoUser)
        {
            audit.unauthenticated(path, from, &why.text);
        }
    }

    /// Audits a call that was refused before it became a request, whether or not its caller is known.
    pub(super) fn audit_refusal(&self, call: &Call, operation: &str, why: &Status) {
        if why.cause != Cause::PermissionDenied {
            if let Some(from) = call.address() {
                self.audit_unauthenticated(operation, from, why);
            }
            return;
        }
        let request = call.read(StateQuery::Users(UsersQuery::Right(Need::Root)));
        if let Some(mut record) = self.begin_audit(&request) {
            record.rename(operation, "");
            record.end(Err(why));
        }
    }

    /// Logs and audits certificate errors, but not closed connections.
    pub(crate) fn log_tls_failure(&self, from: SocketAddr, why: &std::io::Error) {
        if let Some(why) = tls::TlsFailure::of(why) {
            tracing::warn!(%from, %why, "refused a client");
            if let Some(audit) = self.audit() {
                audit.unauthenticated("TLS handshake", from.ip(), &why.to_string());
            }
        }
    }
}
