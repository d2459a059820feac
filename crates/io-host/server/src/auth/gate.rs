//! The common entry point of all listeners. It identifies callers, assigns their share of the
//! budgets, and audits rejected calls.

use super::audit::{Audit, PendingAudit};
use super::authenticator::Authenticator;
use super::authenticator::logins::Logins;
use super::call::Call;
use crate::error::ServerError;
use crate::metrics::Metrics;
use crate::transport::budget::budgets::Callers;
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

/// The authentication, access control and audit state that all listeners share.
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
    /// Creates the gate, and opens the audit log if one is configured.
    pub(crate) fn new(
        config: &ServerConfig,
        authenticator: Arc<Authenticator>,
        logins: Logins,
        metrics: &Metrics,
    ) -> Result<Self, ServerError> {
        let lost = metrics.counted.audit_lost.clone();
        let audit = config.audit.clone().map(|it| {
            Audit::open(it, Arc::clone(&authenticator), lost, metrics.clients.audit_bytes)
        });
        Ok(Self {
            access: config.effective_access(),
            authenticator,
            logins,
            audit: audit.transpose()?.map(Arc::new),
        })
    }

    /// Identifies the caller from the request's origin and headers.
    pub(crate) fn authenticate(
        &self,
        origin: &Origin,
        headers: &HeaderMap,
    ) -> Result<Call, Status> {
        self.authenticator.authenticate(origin, headers)
    }

    /// Waits briefly until a node that has just started can verify tokens.
    pub(crate) async fn await_token_key(&self) {
        self.authenticator.first_confirmation().await;
    }

    /// Returns true if this node has seen that authentication is enabled.
    pub(crate) fn requires_users(&self) -> bool {
        self.authenticator.is_enabled()
    }

    /// Returns the protection level that this node enforces while authentication is disabled. An
    /// unknown level is treated as closed.
    pub(crate) fn protection(&self) -> Protection {
        self.known_protection().unwrap_or(Protection::Closed)
    }

    /// Returns the protection level, or `None` if it is not known yet. Until it is known, the lane
    /// delays or rejects requests.
    pub(crate) fn known_protection(&self) -> Option<Protection> {
        *self.authenticator.protection.borrow()
    }

    /// Subscribes to changes of [`Self::known_protection`].
    pub(crate) fn protection_changes(&self) -> watch::Receiver<Option<Protection>> {
        self.authenticator.protection.subscribe()
    }

    /// Returns true if authentication is enabled and the caller is anonymous.
    pub(crate) fn is_unauthenticated(&self, call: &Call) -> bool {
        matches!(call.caller(), Caller::Anonymous) && self.requires_users()
    }

    /// Returns whose budgets a connection is charged to before it has made a request.
    pub(crate) fn new_callers(&self) -> Callers {
        let level = self.known_protection().map_or(Level::Open, level_of);
        match self.requires_users() || !RouteClass::EtcdData.is_served_at(level) {
            true => Callers::Unauthenticated,
            false => Callers::Users,
        }
    }

    /// Returns the budget share that the call is charged to.
    pub(crate) fn share_of(&self, call: &Call, origin: &Origin, shares: &mut Shares) -> Arc<Share> {
        let from = call.address().unwrap_or(origin.from);
        match call.caller() {
            Caller::User { name, .. } | Caller::Token { name } => {
                shares.of_user(Some(name.clone()), from)
            }
            Caller::Administrator => shares.of_administrator(from),
            _ if self.requires_users() => shares.of_unauthenticated(from),
            _ => shares.of_user(None, from),
        }
    }

    /// Returns the protection level that applies to this call. Levels restrict neither
    /// administrators nor clusters with authentication enabled.
    ///
    /// An unknown level is treated as open here, so that the clients of an open cluster are not
    /// rejected. This is safe because the lane delays requests until the level is known.
    pub(crate) fn level_for(&self, call: &Call) -> Level {
        match self.known_protection() {
            Some(level) if level != Protection::Open && self.is_without_users(call) => {
                level_of(level)
            }
            _ => Level::Open,
        }
    }

    /// Returns true if the protection level denies this call access to an HTTP route. An unknown
    /// level is treated as closed, because the request may never reach the lane's own check.
    pub(crate) fn rejects_route(&self, call: &Call, class: RouteClass) -> bool {
        !class.is_served_at(level_of(self.protection())) && self.is_without_users(call)
    }

    fn is_without_users(&self, call: &Call) -> bool {
        matches!(call.caller(), Caller::Anonymous) && !self.requires_users()
    }

    /// Returns the budget share for an etcd API or dashboard call at the given
    /// [level](Self::level_for). A caller without access to keys is charged as unauthenticated, so
    /// that it cannot exhaust the budget that ZooKeeper and Consul clients need.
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

    /// Audits a call that was rejected because the cluster is closed, and returns the error for the
    /// caller.
    pub(crate) fn reject_closed(&self, call: &Call, path: &str) -> Status {
        if let Some(audit) = self.audit()
            && let Some(from) = call.address()
        {
            audit.unauthenticated(path, from, &Status::CLOSED.text);
        }
        Status::CLOSED
    }

    /// Returns the audit log, if it is enabled.
    pub(crate) const fn audit(&self) -> Option<&Arc<Audit>> {
        self.audit.as_ref()
    }

    /// Starts an audit record for the request, if it may have to be logged.
    pub(crate) fn begin_audit(&self, request: &Request) -> Option<PendingAudit> {
        self.audit()?.record(request)
    }

    /// Audits a call that was rejected for an invalid or missing token before it reached the lane.
    pub(crate) fn audit_unauthenticated(&self, path: &str, from: IpAddr, why: &Status) {
        if let Some(audit) = self.audit()
            && matches!(why.cause, Cause::InvalidToken | Cause::NoUser)
        {
            audit.unauthenticated(path, from, &why.text);
        }
    }

    /// Audits a call that was rejected before it reached the lane, whether or not its caller was
    /// identified.
    pub(super) fn audit_rejection(&self, call: &Call, operation: &str, why: &Status) {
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

    /// Logs and audits a failed TLS handshake. Connections that were simply closed are ignored.
    pub(crate) fn log_tls_failure(&self, from: SocketAddr, why: &std::io::Error) {
        if let Some(why) = tls::TlsFailure::of(why) {
            tracing::warn!(%from, %why, "rejected client connection");
            if let Some(audit) = self.audit() {
                audit.unauthenticated("TLS handshake", from.ip(), &why.to_string());
            }
        }
    }
}
