//! Maps the lane's rejections to the errors that clients and the audit log see.

use api::etcd::error::{self, Status};
use metadata::keyspace::KeyspaceError;
use metadata::users::UsersError;
use node::event::ShardName;
use node::event::{MemberError, RequestError, Response, ServiceResponse};

/// Maximum number of shards listed in an error message.
const NAMED_SHARDS_MAX: usize = 32;

/// Extracts the error from a response of any kind, or returns `None` if the request succeeded.
pub(crate) fn failure(response: &Response) -> Option<Status> {
    match response {
        Response::Error(why) => Some((*why).into()),
        Response::Service(ServiceResponse::Etcd(response)) => {
            response.result.as_ref().err().copied().map(Status::from)
        }
        Response::Service(ServiceResponse::Counter(_)) => None,
        Response::Service(ServiceResponse::ZooKeeper(response)) => {
            response.failure().map(zookeeper_status)
        }
        Response::Service(ServiceResponse::Consul(response)) => {
            response.rejection().map(consul_status)
        }
        Response::Unchanged(why) => Some(member_status(*why)),
        Response::Blocked(blocked) => Some(blocked_status(blocked)),
        Response::KeyspaceUnchanged(why) => Some(keyspace_status(*why)),
        Response::Users(result) => result.as_ref().err().copied().map(users_status),
        Response::RevocationPending(shards) => Some(pending_status(shards)),
        Response::Members(_)
        | Response::Rebuild(_)
        | Response::Exported(_)
        | Response::Joined { .. }
        | Response::Keyspaces(_)
        | Response::Shards(_)
        | Response::Load(_)
        | Response::Watches(_)
        | Response::Drained(_)
        | Response::Servers(_)
        | Response::Acls(_)
        | Response::Versions(_)
        | Response::Changes(_)
        | Response::Status(_)
        | Response::KeyspaceStatus(_)
        | Response::Snapshot(_)
        | Response::Values(_)
        | Response::Streamed(_)
        | Response::Part(_)
        | Response::Deferred(_)
        | Response::Encoded(_)
        | Response::Done => None,
    }
}

/// Converts a ZooKeeper error code for the audit log. `NoAuth` maps to a permission error, because
/// denied requests are always logged.
pub(super) fn zookeeper_status(code: zookeeper::Code) -> Status {
    match code {
        zookeeper::Code::NoAuth => RequestError::from(model::Forbidden::Denied).into(),
        _ => Status::new(error::Code::FailedPrecondition, code.name().to_owned()),
    }
}

fn consul_status(why: &consul::Rejection) -> Status {
    match why {
        consul::Rejection::Denied => RequestError::from(model::Forbidden::Denied).into(),
        consul::Rejection::UnknownToken => Status::INVALID_TOKEN,
        consul::Rejection::Conflict(text) => {
            Status::new(error::Code::FailedPrecondition, format!("{}({text:?})", why.name()))
        }
        _ => Status::new(error::Code::FailedPrecondition, why.name().to_owned()),
    }
}

pub(crate) const fn member_status(why: MemberError) -> Status {
    match why {
        MemberError::Unknown => Status::MEMBER_NOT_FOUND,
        MemberError::IdTaken => Status::MEMBER_ID_TAKEN,
        MemberError::UrlsTaken => Status::PEER_URLS_TAKEN,
        MemberError::NotLearner => Status::NOT_LEARNER,
        MemberError::TooManyLearners => Status::TOO_MANY_LEARNERS,
        MemberError::TooManyMembers => Status::TOO_MANY_MEMBERS,
        MemberError::LastVoter | MemberError::TooFewStarted => Status::LAST_VOTER,
        MemberError::LastCopy => Status::LAST_COPY,
        MemberError::HoldsShards => Status::HOLDS_SHARDS,
        MemberError::TooFewHolders => Status::TOO_FEW_HOLDERS,
        MemberError::DrainCancelled => Status::REMOVAL_CANCELLED,
        MemberError::NoMajority => Status::NO_MAJORITY,
        MemberError::NotUpgraded => Status::NOT_UPGRADED,
        MemberError::UnderWay => Status::CHANGE_UNDER_WAY,
        MemberError::ListChanged => Status::LIST_CHANGED,
        MemberError::ListChanging => Status::LIST_CHANGING,
        MemberError::ListWithoutQuorum => Status::LIST_WITHOUT_QUORUM,
    }
}

/// Returns the error for a membership change that is blocked by a specific member.
///
/// Released clients recognize the error by its prefix, so the prefix must not change. The rest of
/// the standard message is replaced, because it suggests a retry, which would not help here.
pub(crate) fn blocked_status(blocked: &node::event::BlockedChange) -> Status {
    let status = member_status(blocked.why);
    let text = match blocked.why {
        MemberError::UnderWay => {
            format!(
                "etcdserver: the change of members is under way: do not stop any member yet; \
                 {blocked}"
            )
        }
        MemberError::HoldsShards => {
            format!(
                "etcdserver: member still holds shards, and the removal cannot finish: {blocked}"
            )
        }
        _ => format!("{}: {blocked}", status.text),
    };
    Status { text: text.into(), ..status }
}

pub(crate) const fn users_status(why: UsersError) -> Status {
    match why {
        UsersError::NoRoot => Status::ROOT_USER_MISSING,
        UsersError::RootWithoutRole => Status::ROOT_ROLE_MISSING,
        UsersError::UserUnnamed => Status::USER_EMPTY,
        UsersError::UserExists => Status::USER_EXISTS,
        UsersError::UserUnknown => Status::USER_NOT_FOUND,
        UsersError::RoleUnnamed => Status::ROLE_EMPTY,
        UsersError::RoleExists => Status::ROLE_EXISTS,
        UsersError::RoleUnknown => Status::ROLE_NOT_FOUND,
        UsersError::RoleNotGranted => Status::ROLE_NOT_GRANTED,
        UsersError::PermissionNotGranted => Status::PERMISSION_NOT_GRANTED,
        UsersError::Invalid => Status::INVALID_AUTH_MANAGEMENT,
        UsersError::Disabled => Status::AUTH_NOT_ENABLED,
        UsersError::ClosedByMember => Status::CLOSED_BY_MEMBER,
        UsersError::TooMany => Status::TOO_MANY_USERS,
    }
}

/// Returns the error for a revocation that has been recorded, but not yet confirmed by `shards`.
pub(super) fn pending_status(shards: &[ShardName]) -> Status {
    let first: Vec<String> = shards
        .iter()
        .take(NAMED_SHARDS_MAX)
        .map(|it| format!("{} {}", it.keyspace, it.number))
        .collect();
    let more = shards.len() - first.len();
    let more = if more > 0 { format!(" and {more} more") } else { String::new() };
    let text = format!(
        "trimaran: the revocation has been recorded, but is still pending in shards without a \
         leader: {}{more}. It is in effect everywhere else, and will apply to these shards when \
         they regain a quorum or are recovered",
        first.join(", ")
    );
    Status::new(error::Code::FailedPrecondition, text)
}

pub(crate) fn keyspace_status(why: KeyspaceError) -> Status {
    let code = match why {
        KeyspaceError::Exists => error::Code::AlreadyExists,
        KeyspaceError::Unknown | KeyspaceError::NoShard | KeyspaceError::NoMember => {
            error::Code::NotFound
        }
        KeyspaceError::TooMany | KeyspaceError::NoSpace(_) => error::Code::ResourceExhausted,
        KeyspaceError::Name
        | KeyspaceError::Shards { .. }
        | KeyspaceError::Nodes
        | KeyspaceError::Replicas => error::Code::InvalidArgument,
        // This code guarantees that nothing was changed.
        KeyspaceError::Changed
        | KeyspaceError::Away(_)
        | KeyspaceError::Default
        | KeyspaceError::Deleted(_)
        | KeyspaceError::Unconfirmed(_)
        | KeyspaceError::Plan(_)
        | KeyspaceError::TooFewHolders { .. }
        | KeyspaceError::Learner
        | KeyspaceError::Rebuilding
        | KeyspaceError::NoRebuild
        | KeyspaceError::Replaced
        | KeyspaceError::OtherService
        | KeyspaceError::NotLost
        | KeyspaceError::OutdatedClient
        | KeyspaceError::Moving => error::Code::FailedPrecondition,
    };
    Status::new(code, why.to_string())
}
