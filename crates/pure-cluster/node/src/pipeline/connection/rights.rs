//! Checks permissions for individual watch events, and for the individual reads within a query.
//!
//! Each event is authorized at the time it is sent. A permission change therefore requires no work
//! here, and only affects the connections whose permissions actually changed.

use crate::event::CloseReason;
use crate::host::ReplicaHost;
use crate::host::groups::Groups;
use crate::pipeline::authorizer::{Authorizer, users_are_fresh};
use crate::request::{Body, Request, StateQuery};
use alloc::borrow::Cow;
use base::{KeyspaceId, Time};
use metadata::users::Caller;
use model::{Access, Forbidden, KeyRange, Need, RequestError};

const DENIED: RequestError = RequestError::Forbidden(Forbidden::Denied);

/// Returns true if a caller may see a change to `key`. Fails if the caller must authenticate again,
/// or if this node's auth state is unconfirmed.
pub(super) fn may_see(
    host: &ReplicaHost,
    authorizer: &mut Authorizer,
    now: Time,
    caller: &Caller,
    keyspace: KeyspaceId,
    key: &KeyRange,
) -> Result<bool, CloseReason> {
    let users = host.groups.users().filter(|it| !it.enabled() || users_are_fresh(host, now));
    let need = Need::Keys(Cow::Borrowed(key), Access::READ);
    match users.map(|users| authorizer.authorize_need(users, caller, keyspace, need)) {
        Some(Ok(())) => Ok(true),
        Some(Err(DENIED)) => Ok(false),
        _ => Err(CloseReason::RightsChanged),
    }
}

/// After a query has been denied, marks its forbidden reads to fail individually so that the others
/// can succeed. Returns true if the query should be retried.
pub(super) fn deny_reads(
    groups: &Groups,
    authorizer: &mut Authorizer,
    request: &mut Request,
    why: RequestError,
) -> bool {
    let Request { caller, keyspace, body, .. } = request;
    let (DENIED, Some(users), Body::Read(StateQuery::Service(query))) = (why, groups.users(), body)
    else {
        return false;
    };
    query.deny_reads(&mut |need| authorizer.authorize_need(users, caller, *keyspace, need).is_ok())
}
