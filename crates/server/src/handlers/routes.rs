//! Builds tonic's routes and limits for all services except Watch, whose responses share their bytes.

use super::auth::AuthService;
use super::cluster::ClusterService;
use super::dispatcher::Dispatcher;
use super::election::ElectionService;
use super::events::EventsService;
use super::frame::MESSAGE_BYTES_MAX;
use super::grpc::election_stub::election_server::ElectionServer;
use super::grpc::health_stub::health_server::HealthServer;
use super::grpc::lock_stub::lock_server::LockServer;
use super::grpc::own_stub::events_server::EventsServer;
use super::grpc::own_stub::keyspaces_server::KeyspacesServer;
use super::grpc::stub::auth_server::AuthServer;
use super::grpc::stub::cluster_server::ClusterServer;
use super::grpc::stub::kv_server::KvServer;
use super::grpc::stub::lease_server::LeaseServer;
use super::grpc::stub::maintenance_server::MaintenanceServer;
use super::grpc_health::HealthService;
use super::keyspaces::KeyspacesService;
use super::kv::KvService;
use super::lease::LeaseService;
use super::lock::LockService;
use super::maintenance::MaintenanceService;
use tonic::codec::CompressionEncoding;
use tonic::service::Routes;

/// The compression that etcd clients may use.
const GZIP: CompressionEncoding = CompressionEncoding::Gzip;

/// All services except Watch. Only requests are limited in size, because the client chooses how much to read.
pub(super) fn routes(dispatcher: &Dispatcher) -> Routes {
    let dispatcher = || dispatcher.clone();
    Routes::new(
        KvServer::new(KvService { dispatcher: dispatcher() })
            .accept_compressed(GZIP)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(usize::MAX),
    )
    .add_service(
        LeaseServer::new(LeaseService { dispatcher: dispatcher() }).accept_compressed(GZIP),
    )
    .add_service(AuthServer::new(AuthService { dispatcher: dispatcher() }).accept_compressed(GZIP))
    .add_service(LockServer::new(LockService { dispatcher: dispatcher() }).accept_compressed(GZIP))
    .add_service(
        ElectionServer::new(ElectionService { dispatcher: dispatcher() }).accept_compressed(GZIP),
    )
    .add_service(
        HealthServer::new(HealthService { dispatcher: dispatcher() }).accept_compressed(GZIP),
    )
    .add_service(
        ClusterServer::new(ClusterService { dispatcher: dispatcher() }).accept_compressed(GZIP),
    )
    .add_service(
        EventsServer::new(EventsService { dispatcher: dispatcher() }).accept_compressed(GZIP),
    )
    .add_service(
        KeyspacesServer::new(KeyspacesService { dispatcher: dispatcher() }).accept_compressed(GZIP),
    )
    .add_service(
        MaintenanceServer::new(MaintenanceService { dispatcher: dispatcher() })
            .accept_compressed(GZIP),
    )
    .prepare()
}
