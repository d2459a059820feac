//! Infers the cause of an error that has no trailer.
//!
//! Such errors come from etcd, from release 0.1, from the gRPC library, or from the cancel reason
//! of a watch. The table only covers messages that have already been released, so a new call error
//! does not need an entry.

use super::Cause;

/// Returns the messages that refine the cause inferred from the status code. A trailing `*` matches
/// any suffix, and the first match wins.
const fn texts(by_code: Cause) -> &'static [(&'static str, Cause)] {
    match by_code {
        Cause::OutcomeUnknown => &[
            ("etcdserver: no leader", Cause::NoLeader),
            ("No cluster leader", Cause::NoLeader),
            ("etcdserver: unhealthy cluster", Cause::Rejected),
            ("etcdserver: member cannot confirm permissions", Cause::Declined),
            ("etcdserver: too many connections*", Cause::Declined),
            ("etcdserver: the credentials of this watch*", Cause::RightsChanged),
            ("trimaran: not done:*", Cause::Declined),
            ("trimaran: consistency not met*", Cause::ConsistencyNotMet),
            ("trimaran: a value cannot be read*", Cause::ValueUnreadable),
            ("trimaran proxy: no member is reachable*", Cause::Unreachable),
        ],
        Cause::Failed => &[("auth: *", Cause::LoginFailed)],
        _ => &[
            ("etcdserver: too many requests", Cause::TooManyRequests),
            ("etcdserver: too many logins*", Cause::TooManyLogins),
            ("etcdserver: too many operations*", Cause::TooManyOperations),
            ("etcdserver: member still holds shards*", Cause::ChangeUnderWay),
            ("etcdserver: the change of members is under way*", Cause::ChangeUnderWay),
            ("etcdserver: user name is empty", Cause::NoUser),
            ("etcdserver: invalid auth token", Cause::InvalidToken),
            ("etcdserver: revision of auth store is old", Cause::RightsChanged),
            ("etcdserver: permission denied", Cause::PermissionDenied),
            ("etcdserver: authentication failed*", Cause::LoginFailed),
            ("etcdserver: authentication is not enabled", Cause::AuthDisabled),
            ("etcdserver: root user does not have root role", Cause::RootRoleMissing),
            ("etcdserver: role name already exists", Cause::RoleExists),
            ("etcdserver: sequence number is old", Cause::Failed),
            ("etcdserver: sequence number has a gap", Cause::SequenceGap),
            ("etcdserver: requested lease not found", Cause::LeaseNotFound),
            ("etcdserver: requested keyspace not found", Cause::KeyspaceNotFound),
            ("etcdserver: trimaran-group is no shard*", Cause::ShardNotFound),
            ("etcdserver: keys are in several shards*", Cause::SeveralShards),
            ("trimaran: the cluster is closed*", Cause::Closed),
            ("trimaran: the session token belongs to another cluster*", Cause::SessionObsolete),
            ("trimaran: the session token names writes*", Cause::SessionObsolete),
            ("trimaran proxy: this connection or its address has used up*", Cause::OverBudget),
        ],
    }
}

impl Cause {
    /// The body of the 404 response for a path that a port does not serve. etcd and release 0.1
    /// send the same body.
    pub const NO_PAGE: &str = "404 page not found\n";

    /// Returns true if an HTTP response means that the port does not serve the path. Returns false
    /// for the 404 that Consul sends for a missing key.
    #[must_use]
    pub fn is_no_page(status: u16, body: &[u8]) -> bool {
        status == 404 && body == Self::NO_PAGE.as_bytes()
    }

    /// Infers the cause of a watch cancellation from its reason. The stream stays open, so there is
    /// no trailer.
    #[must_use]
    pub fn of_cancel_reason(reason: &str) -> Self {
        find(Self::Rejected, reason).unwrap_or(Self::Rejected)
    }

    pub(super) fn of_text(code: i32, text: &str) -> Self {
        let by_code = Self::of_code(code);
        let is_worded = text.starts_with("etcdserver:") || text.starts_with("trimaran");
        // A broken connection shows as Cancelled, Unknown, Internal or Unavailable, depending on what was in flight.
        let is_broken = !is_worded && matches!(code, 1 | 2 | 13 | 14);
        find(by_code, text).unwrap_or(if is_broken { Self::Transport } else { by_code })
    }
}

fn find(by_code: Cause, text: &str) -> Option<Cause> {
    // etcd formats watch errors the way Go's gRPC library prints them.
    let wrapped = text.strip_prefix("rpc error: ").and_then(|rest| rest.split_once(" desc = "));
    let text = wrapped.map_or(text, |(_, inner)| inner);
    let row = texts(by_code).iter().find(|(pattern, _)| match pattern.strip_suffix('*') {
        Some(start) => text.starts_with(start),
        None => text == *pattern,
    });
    row.map(|(_, cause)| *cause)
}
