//! The table from the path of a gRPC call to its handler. `unary` serves the hot calls of KV, and `relay` the two
//! calls that stream their requests.

use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::auth::status::refusal;
use crate::frontend::admin::{encryption, events, health, keyspaces, rebuilds, upgrades};
use crate::frontend::etcd::recipe::{election, lock};
use crate::frontend::etcd::{auth, cluster, kv, lease, maintenance, snapshot};
use api::etcd::error;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, Stream, StreamExt};
use prost::Message;
use proto::codec::{AnyCodec, Outgoing, decode_request, outgoing};
use tonic::body::Body;
use tonic::server::{Grpc, ServerStreamingService};
use tonic::{Request, Response, Status};

/// The messages of a response. A unary call has one.
type Messages = BoxStream<'static, Result<Outgoing, Status>>;

type Responding<'a> = BoxFuture<'a, Result<Response<Messages>, Status>>;

type Handler = for<'a> fn(&'a Dispatcher, &'a Call, Request<Bytes>) -> Responding<'a>;

/// Defines `handler_of`. Each service has its module and name, and each method its name, kind of response and function.
macro_rules! routes {
    ($($module:ident = $service:literal { $($method:ident => $kind:ident $function:ident,)+ })+) => {
        fn handler_of(path: &str) -> Option<Handler> {
            match path {
                $($(concat!("/", $service, "/", stringify!($method)) => Some(|dispatcher, call, request| {
                    Box::pin(async move {
                        let message = decode_request(request)?.into_inner();
                        $module::$function(dispatcher, call, message).await.map($kind).map_err(refusal)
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
        Snapshot => streamed snapshot,
        MoveLeader => unary move_leader,
        Downgrade => unary downgrade,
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

fn unary(message: impl Message + 'static) -> Response<Messages> {
    with_metadata(Response::new(message))
}

fn with_metadata(response: Response<impl Message + 'static>) -> Response<Messages> {
    response.map(|message| stream::iter([Ok(outgoing(message))]).boxed())
}

fn streamed<M: Message + 'static>(
    messages: impl Stream<Item = Result<M, error::Status>> + Send + 'static,
) -> Response<Messages> {
    Response::new(messages.map(|message| message.map(outgoing).map_err(refusal)).boxed())
}

/// Serves a call that has one request message. `relay` has limited and decompressed it.
pub(super) async fn serve(
    dispatcher: &Dispatcher,
    call: &Call,
    request: http::Request<Body>,
) -> http::Response<Body> {
    let Some(handler) = handler_of(request.uri().path()) else {
        return refusal(error::Status::WRONG_RESPONSE).into_http();
    };
    Grpc::new(AnyCodec)
        .max_decoding_message_size(usize::MAX)
        .server_streaming(BoundHandler { dispatcher, call, handler }, request)
        .await
}

/// A handler with its other arguments, as tonic calls it.
struct BoundHandler<'a> {
    dispatcher: &'a Dispatcher,
    call: &'a Call,
    handler: Handler,
}

impl<'a> ServerStreamingService<Bytes> for BoundHandler<'a> {
    type Response = Outgoing;
    type ResponseStream = Messages;
    type Future = Responding<'a>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        (self.handler)(self.dispatcher, self.call, request)
    }
}

#[cfg(test)]
mod tests {
    use super::super::unary::Method;

    #[test]
    fn hot_calls_have_the_class_of_the_table() {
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
