//! The one entry of all listeners: it identifies a caller, gives it its share of the budgets, and audits refusals.

use super::audit::Audit;
use super::authenticator::Authenticator;
use super::authenticator::logins::Logins;
use super::call::Call;
use crate::config::ServerConfig;
use crate::error::ServerError;
use crate::metrics::Metrics;
use crate::transport::budget::share::{Share, Shares};
use crate::transport::identity::Origin;
use api::etcd::error::Status;
use http::HeaderMap;
use metadata::users::{Need, UsersQuery};
use node::event::{Caller, StateQuery};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// What a node knows about its callers.
#[derive(Debug)]
pub(crate) struct Gate {
    pub(super) authenticator: Arc<Authenticator>,
    logins: Logins,
    audit: Option<Arc<Audit>>,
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
        Ok(Self { authenticator, logins, audit: audit.transpose()?.map(Arc::new) })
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
            _ if self.requires_users() => shares.of_unauthenticated(from),
            _ => shares.of_user(None, from),
        }
    }

    /// The audit log, if enabled.
    pub(crate) const fn audit(&self) -> Option<&Arc<Audit>> {
        self.audit.as_ref()
    }

    /// Audits a call that was refused for its token, or for the lack of one, before it became a request.
    pub(crate) fn audit_unauthenticated(&self, path: &str, from: IpAddr, why: &Status) {
        if let Some(audit) = self.audit()
            && [Status::INVALID_TOKEN, Status::USER_EMPTY].contains(why)
        {
            audit.unauthenticated(path, from, &why.text);
        }
    }

    /// Audits a call that was refused before it became a request, whether or not its caller is known.
    pub(super) fn audit_refusal(&self, call: &Call, operation: &str, why: &Status) {
        if *why != Status::PERMISSION_DENIED {
            return call
                .address()
                .into_iter()
                .for_each(|from| self.audit_unauthenticated(operation, from, why));
        }
        let request = call.read(StateQuery::Users(UsersQuery::Right(Need::Root)));
        if let Some(mut record) = self.audit().and_then(|audit| audit.record(&request)) {
            record.rename(operation, "");
            record.end(Err(&why.text));
        }
    }

    /// Logs and audits certificate errors, but not closed connections.
    pub(crate) fn log_tls_failure(&self, from: SocketAddr, why: &std::io::Error) {
        if let Some(why) = tls::TlsFailure::of(why) {
            tracing::warn!(%from, %why, "refused a client");
            if let Some(audit) = self.audit() {
                audit.refused_handshake(from.ip(), &why.to_string());
            }
        }
    }

    /// The password checker.
    pub(crate) const fn logins(&self) -> &Logins {
        &self.logins
    }
}
