//! Defines what non-administrators may do in a *closed* cluster, which restricts access even though
//! authentication is disabled.
//!
//! Every request is classified by its purpose. The matches deliberately have no wildcard arm, so a
//! new request type does not compile until it has been classified.

use crate::request::{Body, MemberChange, Request, StateQuery};
use any_model::purpose::RequestPurpose;
use metadata::keyspace::KeyspaceChange;
use metadata::protection::Protection;
use metadata::users::{Caller, Users, UsersQuery};
use model::{Forbidden, Need};

/// Checks whether a non-administrator may make a request with the given purpose.
pub(crate) fn check(level: Protection, purpose: RequestPurpose) -> Result<(), Forbidden> {
    let is_allowed = match purpose {
        RequestPurpose::Description | RequestPurpose::DataWithAcls => true,
        RequestPurpose::DataWithoutAcls | RequestPurpose::Administration => {
            level == Protection::Open
        }
    };
    if is_allowed { Ok(()) } else { Err(Forbidden::Closed) }
}

/// Rechecks an authorized request when the metadata group serves it. The node that authorized it
/// may not have known yet that the cluster is closed.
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

/// Returns true if the caller is exempt from these restrictions. A user name is not enough, because
/// names are not verified while authentication is disabled.
pub(crate) const fn is_administrator(caller: &Caller) -> bool {
    matches!(caller, Caller::Administrator | Caller::Node)
}

/// Returns true if the ZooKeeper or Consul API has authorized the request, and it is one of the
/// requests that those APIs need to make.
pub(crate) fn is_permitted_by_api(request: &Request) -> bool {
    request.is_permitted_by_api
        && match &request.body {
            // The first client of an API creates its keyspace.
            Body::ChangeKeyspaces(KeyspaceChange::Create(new)) => new.service.has_acls(),
            // These implement `reconfig`, `force-leave`, `remove-peer`, and the permission check
            // for four-letter words.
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
