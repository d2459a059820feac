//! Maps gRPC paths to their handlers. The hot KV calls are served by `unary` instead, and the two
//! calls that stream their requests by `relay`.

use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::frontend::admin::{encryption, events, health, keyspaces, rebuilds, upgrades};
use crate::frontend::etcd::recipe::{election, lock};
use crate::frontend::etcd::{auth, cluster, kv, lease, maintenance, snapshot};
use crate::frontend::grpc::frame::{decoded, outgoing};
use crate::frontend::grpc::trailers;
use api::etcd::error::Status;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream;
use ingress::gateway::ResponseBody;
use prost::Message;
use tokio::sync::mpsc::Receiver;

type Response = http::Response<ResponseBody>;
type Handler =
    for<'a> fn(&'a Dispatcher, &'a Call, Bytes) -> BoxFuture<'a, Result<Response, Status>>;

/// Defines `handler_of`. Each service lists its module and name, and each method lists its name,
/// response kind and handler function.
macro_rules! routes {
    ($($module:ident = $service:literal { $($method:ident => $kind:ident $function:ident,)+ })+) => {
        fn handler_of(path: &str) -> Option<Handler> {
            match path {
                $($(concat!("/", $service, "/", stringify!($method)) => Some(|dispatcher, call, request| {
                    Box::pin(async move {
                        $module::$function(dispatcher, call, decoded(request)?).await.map($kind)
                    })
                }),)+)+
                _ => None,
            }
        }
    };
}

routes! {
    auth = "etcdserverpb.Auth" {
        AuthEnable => unary auth_enable,
        AuthDisable => unary auth_disable,
        AuthStatus => unary auth_status,
        Authenticate => unary authenticate,
        UserAdd => unary user_add,
        UserGet => unary user_get,
        UserList => unary user_list,
        UserDelete => unary user_delete,
        UserChangePassword => unary user_change_password,
        UserGrantRole => unary user_grant_role,
        UserRevokeRole => unary user_revoke_role,
        RoleAdd => unary role_add,
        RoleGet => unary role_get,
        RoleList => unary role_list,
        RoleDelete => unary role_delete,
        RoleGrantPermission => unary role_grant_permission,
        RoleRevokePermission => unary role_revoke_permission,
    }
    cluster = "etcdserverpb.Cluster" {
        MemberAdd => unary member_add,
        MemberRemove => unary member_remove,
        MemberUpdate => unary member_update,
        MemberList => unary member_list,
        MemberPromote => unary member_promote,
    }
    kv = "etcdserverpb.KV" {
        Compact => with_metadata compact,
    }
    lease = "etcdserverpb.Lease" {
        LeaseGrant => unary lease_grant,
        LeaseRevoke => unary lease_revoke,
        LeaseTimeToLive => unary lease_time_to_live,
        LeaseLeases => unary lease_leases,
    }
    maintenance = "etcdserverpb.Maintenance" {
        Alarm => unary alarm,
        Status => with_metadata status,
        Defragment => unary defragment,
        Hash => unary hash,
        HashKV => unary hash_kv,
        MoveLeader => unary move_leader,
        Downgrade => unary downgrade,
    }
    snapshot = "etcdserverpb.Maintenance" {
        Snapshot => streamed for_etcd,
    }
    election = "v3electionpb.Election" {
        Campaign => unary campaign,
        Proclaim => unary proclaim,
        Leader => unary leader,
        Observe => streamed observe,
        Resign => unary resign,
    }
    lock = "v3lockpb.Lock" {
        Lock => unary lock,
        Unlock => unary unlock,
    }
    health = "grpc.health.v1.Health" {
        Check => unary check,
        Watch => streamed watch,
    }
    snapshot = "trimaranpb.Backups" {
        Save => streamed save,
        Confirm => unary confirm,
    }
    encryption = "trimaranpb.Encryption" {
        Rotate => unary rotate,
    }
    events = "trimaranpb.Events" {
        Recent => unary recent,
    }
    keyspaces = "trimaranpb.Keyspaces" {
        Create => unary create,
        Remove => unary remove,
        List => unary list,
        Drain => unary drain,
        Offline => unary offline,
        Replicate => unary replicate,
        SetQuota => unary set_quota,
        Place => unary place,
        Open => unary open,
    }
    rebuilds = "trimaranpb.Keyspaces" {
        BeginRebuild => unary begin_rebuild,
        CheckRebuild => unary check_rebuild,
        Upload => unary upload,
        EndUpload => unary end_upload,
        CancelRebuild => unary cancel_rebuild,
        AllowLocks => unary allow_locks,
    }
    upgrades = "trimaranpb.Upgrades" {
        Status => unary status,
        Finish => unary finish,
    }
}

fn unary(message: impl Message + 'static) -> Response {
    encoded_later(Box::new(move || outgoing(&message)))
}

/// Defers encoding, so that a large message is only encoded when its caller has budget left. The
/// closure is boxed so that all methods share one copy of this code.
fn encoded_later(encode: Box<dyn FnOnce() -> Result<Bytes, Status> + Send>) -> Response {
    trailers::response(stream::iter(std::iter::once_with(encode)))
}

fn with_metadata(response: http::Response<impl Message + 'static>) -> Response {
    let (parts, message) = response.into_parts();
    let mut response = unary(message);
    response.headers_mut().extend(parts.headers);
    response
}

fn streamed(mut messages: Receiver<Result<impl Message + 'static, Status>>) -> Response {
    trailers::response(stream::poll_fn(move |context| {
        let next = std::task::ready!(messages.poll_recv(context));
        next.map(|message| outgoing(&message?)).into()
    }))
}

/// Serves a call with a single request message, which `relay` has already size-checked and
/// decompressed.
pub(super) async fn serve(
    dispatcher: &Dispatcher,
    call: &Call,
    path: &str,
    message: Bytes,
) -> Response {
    let outcome = match handler_of(path) {
        Some(handler) => handler(dispatcher, call, message).await,
        None => Err(Status::WRONG_RESPONSE),
    };
    outcome.unwrap_or_else(|why| trailers::handler_error(&why))
}

#[cfg(test)]
mod tests {
    use super::super::unary::Method;

    #[test]
    fn hot_call_access_class_matches_the_route_table() {
        for method in Method::ALL {
            assert_eq!(proto::access::RouteClass::of_method(&method.path()), Some(Method::CLASS));
        }
    }

    #[test]
    fn every_call_is_served_in_exactly_one_way() {
        for (service, method, kind) in proto::CALLS {
            let path = format!("/{service}/{method}");
            let is_served_elsewhere = Method::of(&path).is_some() || *kind == "bidi_stream";
            assert_ne!(super::handler_of(&path).is_some(), is_served_elsewhere, "{path}");
        }
    }
}
