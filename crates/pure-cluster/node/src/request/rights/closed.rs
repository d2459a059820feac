//! The list of what a closed cluster without users allows a caller who is no administrator.
//!
//! The matches have no wildcard, so that a new request does not compile until it has a purpose.

use crate::request::{Body, MemberChange, Request, StateQuery};
use any_model::purpose::RequestPurpose;
use metadata::keyspace::KeyspaceChange;
use metadata::protection::Protection;
use metadata::users::{Caller, Users, UsersQuery};
use model::{Forbidden, Need};

/// Checks a request of a caller who is no administrator.
pub(crate) fn check(level: Protection, purpose: RequestPurpose) -> Result<(), Forbidden> {
    let is_allowed = match purpose {
        RequestPurpose::Description | RequestPurpose::DataWithAcls => true,
        RequestPurpose::DataWithoutAcls | RequestPurpose::Administration => {
            level == Protection::Open
        }
    };
    if is_allowed { Ok(()) } else { Err(Forbidden::Closed) }
}

/// Checks an authorized request again where the metadata serves it: its node may not have known that the cluster is closed.
pub(super) fn check_again(
    users: &Users,
    caller: &Caller,
    purpose: RequestPurpose,
) -> Result<(), Forbidden> {
    let is_exempt = is_administrator(caller)
        || *caller == Caller::ROOT_BY_CERTIFICATE
        || *caller == Caller::PERMITTED_BY_API;
    if users.enabled() || is_exempt { Ok(()) } else { check(users.protection(), purpose) }
}

/// Whether the list does not bind a caller. Without users, the name of one proves nothing.
pub(crate) const fn is_administrator(caller: &Caller) -> bool {
    matches!(caller, Caller::Administrator | Caller::Node)
}

/// Whether ZooKeeper's or Consul's API has permitted the request, and has a call of its own that needs it.
pub(crate) fn is_permitted_by_api(request: &Request) -> bool {
    request.is_permitted_by_api
        && match &request.body {
            // The first client of an API creates its keyspace.
            Body::ChangeKeyspaces(KeyspaceChange::Create(new)) => new.service.has_acls(),
            // These are `reconfig`, `force-leave` and `remove-peer`, and the check before a four-letter word.
            other => matches!(
                other,
                Body::ChangeMembers(MemberChange::Reconfigure(_) | MemberChange::Remove(_))
                    | Body::Read(StateQuery::Users(UsersQuery::Right(_)))
            ),
        }
}

pub(crate) const fn purpose_of(body: &Body) -> RequestPurpose {
    match body {
        Body::Write(command) => command.purpose(),
        Body::Read(query) => purpose_of_read(query),
        Body::Status | Body::KeyspaceStatus | Body::Shards { .. } | Body::Load => {
            RequestPurpose::Description
        }
        Body::Fence(_)
        | Body::Rebuild(_)
        | Body::Upload(_)
        | Body::AllowLocks(_)
        | Body::Poll(_)
        | Body::ChangeMembers(_)
        | Body::ChangeKeyspaces(_)
        | Body::ChangeUsers(_)
        | Body::MoveLeader(_)
        | Body::Defragment
        | Body::Watches { .. } => RequestPurpose::Administration,
    }
}

pub(super) const fn purpose_of_read(query: &StateQuery) -> RequestPurpose {
    match query {
        StateQuery::Service(query) => query.purpose(),
        StateQuery::Members
        | StateQuery::Keyspaces
        | StateQuery::Drained
        | StateQuery::Rebuild
        | StateQuery::Servers
        | StateQuery::Versions
        | StateQuery::Users(UsersQuery::Status | UsersQuery::Right(Need::User)) => {
            RequestPurpose::Description
        }
        StateQuery::Snapshot { .. }
        | StateQuery::Export(_)
        | StateQuery::Acls
        | StateQuery::Users(_) => RequestPurpose::Administration,
    }
}
