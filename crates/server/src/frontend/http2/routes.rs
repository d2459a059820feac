//! Builds tonic's routes for all services except Watch, whose responses share their bytes.

use crate::auth::dispatcher::Dispatcher;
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
use proto::server::auth_server::AuthServer;
use proto::server::backups_server::BackupsServer;
use proto::server::cluster_server::ClusterServer;
use proto::server::election_server::ElectionServer;
use proto::server::events_server::EventsServer;
use proto::server::health_server::HealthServer;
use proto::server::keyspaces_server::KeyspacesServer;
use proto::server::kv_server::KvServer;
use proto::server::lease_server::LeaseServer;
use proto::server::lock_server::LockServer;
use proto::server::maintenance_server::MaintenanceServer;
use proto::server::upgrades_server::UpgradesServer;
use tonic::service::Routes;

/// All services except Watch. `relay` has limited and decompressed their requests.
pub(crate) fn routes(dispatcher: &Dispatcher) -> Routes {
    let dispatcher = || dispatcher.clone();
    Routes::new(KvServer::new(KvService { dispatcher: dispatcher() }))
        .add_service(LeaseServer::new(LeaseService { dispatcher: dispatcher() }))
        .add_service(AuthServer::new(AuthService { dispatcher: dispatcher() }))
        .add_service(BackupsServer::new(BackupsService { dispatcher: dispatcher() }))
        .add_service(LockServer::new(LockService { dispatcher: dispatcher() }))
        .add_service(ElectionServer::new(ElectionService { dispatcher: dispatcher() }))
        .add_service(HealthServer::new(HealthService { dispatcher: dispatcher() }))
        .add_service(ClusterServer::new(ClusterService { dispatcher: dispatcher() }))
        .add_service(EventsServer::new(EventsService { dispatcher: dispatcher() }))
        .add_service(KeyspacesServer::new(KeyspacesService { dispatcher: dispatcher() }))
        .add_service(MaintenanceServer::new(MaintenanceService { dispatcher: dispatcher() }))
        .add_service(UpgradesServer::new(UpgradesService { dispatcher: dispatcher() }))
        .prepare()
}
