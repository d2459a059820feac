//! Applies the permissions of users to single events, and to the single reads of a query.
//!
//! An event is authorized when it is sent. So a change of the users costs nothing here, and concerns only those
//! connections whose own rights it changes.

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

/// Whether a caller may learn of a change of `key`. Fails if the caller must log in again, or if this node cannot know.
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

/// If a query was denied, makes the forbidden ones of its reads fail alone. Returns whether it is worth another attempt.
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
