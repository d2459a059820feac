//! Traffic counters for ZooKeeper clients. Each connection has its own counters, to avoid
//! contention between threads.

use crate::os::clock;
use api::zookeeper::{ClientStats, Report, Traffic};
use base::Time;
use config::{ServerConfig, ZooKeeperConfig};
use node::event::{ClientOutput, ServiceResponse};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

/// The counters of all ZooKeeper connections.
#[derive(Debug)]
pub(crate) struct ZooKeeperMeters {
    /// True if the node has a ZooKeeper listener.
    pub(crate) is_served: bool,
    pub(crate) files: PathBuf,
    started: Time,
    clients: Mutex<Clients>,
}

#[derive(Debug, Default)]
struct Clients {
    open: BTreeMap<u64, Arc<Mutex<ClientStats>>>,
    last_number: u64,
    /// The accumulated traffic of all closed connections.
    closed: Traffic,
}

/// The counters of one connection. The connection counts as open until this is dropped.
#[derive(Debug)]
pub(crate) struct ClientMeter<'a> {
    all: &'a ZooKeeperMeters,
    number: u64,
    stats: Arc<Mutex<ClientStats>>,
}

impl ZooKeeperMeters {
    pub(super) fn new(config: &ServerConfig) -> Self {
        let ZooKeeperConfig { listen, listen_linearizable, .. } = &config.zookeeper;
        Self {
            is_served: !listen.is_empty() || !listen_linearizable.is_empty(),
            files: data_dir::files_in(&config.data_dir),
            started: clock::now(),
            clients: Mutex::default(),
        }
    }

    pub(crate) fn open(&self, from: SocketAddr) -> ClientMeter<'_> {
        let stats = Arc::new(Mutex::new(ClientStats::new(from, clock::wall_ms())));
        let mut clients = self.clients.lock();
        clients.last_number += 1;
        let number = clients.last_number;
        clients.open.insert(number, Arc::clone(&stats));
        ClientMeter { all: self, number, stats }
    }

    pub(crate) fn has_clients(&self) -> bool {
        !self.clients.lock().open.is_empty()
    }

    /// Returns the totals, and the details of the first `clients_max` connections.
    pub(crate) fn report(&self, clients_max: usize) -> Report {
        let clients = self.clients.lock();
        let uptime = clock::now().since(self.started);
        let mut report = Report { traffic: clients.closed, uptime, ..Report::default() };
        for stats in clients.open.values().map(|it| it.lock()) {
            report.traffic.add(&stats.contribution);
            report.connections += 1;
            report.outstanding += stats.outstanding() as u64;
            if report.clients.len() < clients_max {
                report.clients.push(stats.report());
            }
        }
        report
    }

    /// Resets the node-wide traffic counters.
    pub(crate) fn reset_node(&self) {
        let mut clients = self.clients.lock();
        clients.closed = Traffic::default();
        clients.open.values().for_each(|it| it.lock().contribution = Traffic::default());
    }

    /// Resets the per-connection counters.
    pub(crate) fn reset_clients(&self) {
        self.clients.lock().open.values().for_each(|it| it.lock().reset());
    }
}

impl ClientMeter<'_> {
    /// Counts a frame received from the client. `frame` excludes the length prefix.
    pub(crate) fn on_frame(&self, frame: &[u8]) {
        self.stats.lock().on_frame(frame, clock::now());
    }

    pub(crate) fn on_output(&self, output: &ClientOutput) {
        let mut stats = self.stats.lock();
        match output {
            ClientOutput::Response(Ok(ServiceResponse::ZooKeeper(response))) => {
                stats.on_response(Some(response), clock::now());
            }
            ClientOutput::Response(_) => stats.on_response(None, clock::now()),
            ClientOutput::Event(_) | ClientOutput::Pong => stats.on_other_frame(),
            ClientOutput::Closed(_) => {}
        }
    }
}

impl Drop for ClientMeter<'_> {
    fn drop(&mut self) {
        let mut clients = self.all.clients.lock();
        clients.open.remove(&self.number);
        clients.closed.add(&self.stats.lock().contribution);
    }
}
