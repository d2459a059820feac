//! Builds tonic's routes for all services except Watch, whose responses share their bytes.

use super::auth::AuthService;
use super::cluster::ClusterService;
use super::dispatcher::Dispatcher;
use super::election::ElectionService;
use super::events::EventsService;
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
use tonic::service::Routes;

/// All services except Watch. `relay` has limited and decompressed their requests.
pub(super) fn routes(dispatcher: &Dispatcher) -> Routes {
    let dispatcher = || dispatcher.clone();
    Routes::new(KvServer::new(KvService { dispatcher: dispatcher() }))
        .add_service(LeaseServer::new(LeaseService { dispatcher: dispatcher() }))
        .add_service(AuthServer::new(AuthService { dispatcher: dispatcher() }))
        .add_service(LockServer::new(LockService { dispatcher: dispatcher() }))
        .add_service(ElectionServer::new(ElectionService { dispatcher: dispatcher() }))
        .add_service(HealthServer::new(HealthService { dispatcher: dispatcher() }))
        .add_service(ClusterServer::new(ClusterService { dispatcher: dispatcher() }))
        .add_service(EventsServer::new(EventsService { dispatcher: dispatcher() }))
        .add_service(KeyspacesServer::new(KeyspacesService { dispatcher: dispatcher() }))
        .add_service(MaintenanceServer::new(MaintenanceService { dispatcher: dispatcher() }))
        .prepare()
}
