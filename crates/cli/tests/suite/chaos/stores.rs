//! A common interface for storing named counters through each of the three APIs.

use crate::harness::consul;
use crate::harness::zookeeper::{self, NO_NODE};
use client::Client;
use client::wire::{PutRequest, RangeRequest};
use std::time::Duration;
use tokio::runtime::Handle;

/// The name of the sharded keyspace.
pub(crate) const NAME: &str = "orders";

/// The current node addresses, and the request timeout.
#[derive(Clone, Default)]
pub(crate) struct Targets {
    pub(crate) etcd: Vec<String>,
    pub(crate) zookeeper: Vec<u16>,
    pub(crate) consul: Vec<u16>,
    pub(crate) timeout: Duration,
}

/// One client's connection to a store.
pub(crate) trait Store {
    /// Switches to another node, selected by `turn`.
    fn connect(&mut self, targets: &Targets, turn: usize);

    /// Writes a value. Returns `None` if the outcome is unknown.
    fn write(&mut self, name: &str, value: &str) -> Option<()>;

    /// Reads a value that is at least as recent as this client's last write, or an empty string if
    /// the key does not exist. Returns `None` if there was no response.
    fn read(&mut self, name: &str) -> Option<String>;
}

/// The names of the stores that [`open`] returns.
pub(crate) const STORES: [&str; 4] = ["default", NAME, "ZooKeeper's tree", "Consul's keys"];
/// Indexes into [`STORES`].
pub(crate) const DEFAULT: usize = 0;
pub(crate) const SHARDED: usize = 1;
pub(crate) const ZOOKEEPER: usize = 2;
pub(crate) const CONSUL: usize = 3;

/// Returns a client for each store, in the order of [`STORES`].
pub(crate) fn open(runtime: &Handle) -> [Box<dyn Store>; 4] {
    let etcd = |keyspace| Box::new(Etcd { runtime: runtime.clone(), keyspace, client: None });
    [etcd("default"), etcd(NAME), Box::<ZooKeeper>::default(), Box::<Consul>::default()]
}

struct Etcd {
    runtime: Handle,
    keyspace: &'static str,
    client: Option<Client>,
}

impl Store for Etcd {
    fn connect(&mut self, targets: &Targets, _turn: usize) {
        let _entered = self.runtime.enter();
        let client = Client::builder(&targets.etcd).timeout(targets.timeout).build();
        self.client = Some(client.and_then(|it| it.in_keyspace(self.keyspace)).expect("a client"));
    }

    fn write(&mut self, name: &str, value: &str) -> Option<()> {
        let key = name.to_owned().into();
        let value = value.to_owned().into();
        let put = self.client.as_ref()?.send(PutRequest { key, value, ..Default::default() });
        self.runtime.block_on(put).ok().map(drop)
    }

    fn read(&mut self, name: &str) -> Option<String> {
        let request = RangeRequest { key: name.to_owned().into(), ..RangeRequest::default() };
        let found = self.runtime.block_on(self.client.as_ref()?.send(request)).ok()?.kvs;
        Some(found.iter().map(|kv| String::from_utf8_lossy(&kv.value)).collect())
    }
}

/// A single session that moves between nodes. Its last seen zxid keeps its reads monotonic.
#[derive(Default)]
struct ZooKeeper {
    client: Option<zookeeper::Client>,
    session: Option<Vec<u8>>,
    zxid: i64,
}

impl ZooKeeper {
    fn call<T>(&mut self, call: impl Fn(&mut zookeeper::Client) -> Result<T, i32>) -> Option<T> {
        let mut client = self.client.take()?;
        let result = call(&mut client).ok();
        self.zxid = client.zxid;
        self.client = result.is_some().then_some(client);
        result
    }
}

impl Store for ZooKeeper {
    fn connect(&mut self, targets: &Targets, turn: usize) {
        let port = targets.zookeeper[turn % targets.zookeeper.len()];
        let session = self.session.as_deref();
        self.client =
            zookeeper::Client::try_connect(port, self.zxid, session, targets.timeout).ok();
        if let Some(client) = &self.client {
            self.session = Some(client.session.clone()).filter(|it| it[..8] != [0; 8]);
        }
    }

    fn write(&mut self, name: &str, value: &str) -> Option<()> {
        self.call(|client| client.set(&format!("/{name}"), value))
    }

    fn read(&mut self, name: &str) -> Option<String> {
        self.call(|client| match client.text(&format!("/{name}")) {
            Err(NO_NODE) => Ok(String::new()),
            result => result,
        })
    }
}

#[derive(Default)]
struct Consul {
    port: u16,
    timeout: Duration,
}

impl Store for Consul {
    fn connect(&mut self, targets: &Targets, turn: usize) {
        self.port = targets.consul[turn % targets.consul.len()];
        self.timeout = targets.timeout;
    }

    fn write(&mut self, name: &str, value: &str) -> Option<()> {
        let response = consul::call(self.port, &format!("PUT /v1/kv/{name}"), value, self.timeout)?;
        (response.status == 200 && response.body.trim() == "true").then_some(())
    }

    fn read(&mut self, name: &str) -> Option<String> {
        let request = format!("GET /v1/kv/{name}?raw&consistent");
        let response = consul::call(self.port, &request, "", self.timeout)?;
        matches!(response.status, 200 | 404).then_some(response.body)
    }
}
