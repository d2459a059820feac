//! The table from the path of a gRPC call to its handler. `unary` serves the hot calls of KV, and `relay` the two
//! calls that stream their requests.

use crate::auth::dispatcher::Dispatcher;
use crate::auth::status::mismatch;
use crate::frontend::admin::events::EventsService;
use crate::frontend::admin::health::HealthService;
use crate::frontend::admin::keyspaces::KeyspacesService;
use crate::frontend::admin::upgrades::UpgradesService;
use crate::frontend::etcd::auth::AuthService;
use crate::frontend::etcd::cluster::ClusterService;
use crate::frontend::etcd::kv::KvService;
use crate::frontend::etcd::lease::LeaseService;
use crate::frontend::etcd::maintenance::MaintenanceService;
use crate::frontend::etcd::recipe::election::ElectionService;
use crate::frontend::etcd::recipe::lock::LockService;
use crate::frontend::etcd::snapshot::BackupsService;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, Stream, StreamExt};
use prost::Message;
use proto::codec::{AnyCodec, Outgoing, decode_request, outgoing};
use std::fmt;
use tonic::body::Body;
use tonic::server::{Grpc, ServerStreamingService};
use tonic::{Request, Response, Status};

/// The messages of a response. A unary call has one.
type Messages = BoxStream<'static, Result<Outgoing, Status>>;

type Responding<'a> = BoxFuture<'a, Result<Response<Messages>, Status>>;

type Handler = for<'a> fn(&'a Routes, Request<Bytes>) -> Responding<'a>;

/// Defines [`Routes`]. Each service has its field, type and name, and each method its name, kind and function.
macro_rules! routes {
    ($($field:ident: $type:ident = $service:literal { $($method:ident => $kind:ident $function:ident,)+ })+) => {
        /// The gRPC services of a node.
        pub(crate) struct Routes {
            $($field: $type,)+
        }

        impl Routes {
            pub(crate) fn new(dispatcher: &Dispatcher) -> Self {
                Self { $($field: $type { dispatcher: dispatcher.clone() },)+ }
            }
        }

        fn handler_of(path: &str) -> Option<Handler> {
            match path {
                $($(concat!("/", $service, "/", stringify!($method)) => Some(|routes, request| {
                    Box::pin(async move { routes.$field.$function(decode_request(request)?).await.map($kind) })
                }),)+)+
                _ => None,
            }
        }
    };
}

routes! {
    auth: AuthService = "etcdserverpb.Auth" {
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
    cluster: ClusterService = "etcdserverpb.Cluster" {
        MemberAdd => unary member_add,
        MemberRemove => unary member_remove,
        MemberUpdate => unary member_update,
        MemberList => unary member_list,
        MemberPromote => unary member_promote,
    }
    kv: KvService = "etcdserverpb.KV" {
        Compact => unary compact,
    }
    lease: LeaseService = "etcdserverpb.Lease" {
        LeaseGrant => unary lease_grant,
        LeaseRevoke => unary lease_revoke,
        LeaseTimeToLive => unary lease_time_to_live,
        LeaseLeases => unary lease_leases,
    }
    maintenance: MaintenanceService = "etcdserverpb.Maintenance" {
        Alarm => unary alarm,
        Status => unary status,
        Defragment => unary defragment,
        Hash => unary hash,
        HashKV => unary hash_kv,
        Snapshot => streamed snapshot,
        MoveLeader => unary move_leader,
        Downgrade => unary downgrade,
    }
    election: ElectionService = "v3electionpb.Election" {
        Campaign => unary campaign,
        Proclaim => unary proclaim,
        Leader => unary leader,
        Observe => streamed observe,
        Resign => unary resign,
    }
    lock: LockService = "v3lockpb.Lock" {
        Lock => unary lock,
        Unlock => unary unlock,
    }
    health: HealthService = "grpc.health.v1.Health" {
        Check => unary check,
        Watch => streamed watch,
    }
    backups: BackupsService = "trimaranpb.Backups" {
        Save => streamed save,
    }
    events: EventsService = "trimaranpb.Events" {
        Recent => unary recent,
    }
    keyspaces: KeyspacesService = "trimaranpb.Keyspaces" {
        Create => unary create,
        Remove => unary remove,
        List => unary list,
        Drain => unary drain,
        Offline => unary offline,
        Replicate => unary replicate,
        SetQuota => unary set_quota,
        Place => unary place,
    }
    upgrades: UpgradesService = "trimaranpb.Upgrades" {
        Status => unary status,
        Finish => unary finish,
    }
}

/// Whether it may matter to a call with this path that its caller owns the node. A call that is missing here never counts as the owner's.
pub(super) fn administers(path: &str) -> bool {
    let only_reads = ["/List", "/MemberList", "/Status", "/AuthStatus", "/Authenticate", "/Recent"];
    let services = [
        "/trimaranpb.",
        "/etcdserverpb.Auth/",
        "/etcdserverpb.Cluster/",
        "/etcdserverpb.Maintenance/Downgrade",
    ];
    services.iter().any(|it| path.starts_with(it))
        && !only_reads.iter().any(|it| path.ends_with(it))
}

fn unary<M: Message + 'static>(response: Response<M>) -> Response<Messages> {
    response.map(|message| stream::iter([Ok(outgoing(message))]).boxed())
}

fn streamed<M: Message + 'static>(
    response: Response<impl Stream<Item = Result<M, Status>> + Send + 'static>,
) -> Response<Messages> {
    response.map(|messages| messages.map(|message| message.map(outgoing)).boxed())
}

impl Routes {
    /// Serves a call that has one request message. `relay` has limited and decompressed it.
    pub(super) async fn serve(&self, request: http::Request<Body>) -> http::Response<Body> {
        let Some(handler) = handler_of(request.uri().path()) else {
            return mismatch().into_http();
        };
        Grpc::new(AnyCodec).server_streaming(Bound { routes: self, handler }, request).await
    }
}

impl fmt::Debug for Routes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Routes")
    }
}

/// A handler with its services, as tonic calls it.
struct Bound<'a> {
    routes: &'a Routes,
    handler: Handler,
}

impl<'a> ServerStreamingService<Bytes> for Bound<'a> {
    type Response = Outgoing;
    type ResponseStream = Messages;
    type Future = Responding<'a>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        (self.handler)(self.routes, request)
    }
}

#[cfg(test)]
mod tests {
    use super::super::unary::Method;

    #[test]
    fn every_call_is_served_in_exactly_one_way() {
        for (service, method, kind) in proto::CALLS {
            let path = format!("/{service}/{method}");
            let is_served_elsewhere = Method::of(&path).is_some() || *kind == "bidi_stream";
            assert_ne!(super::handler_of(&path).is_some(), is_served_elsewhere, "{path}");
        }
    }
}
