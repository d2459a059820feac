//! The keyspaces of the matrix, and a minimal client for the wire protocol of each.

use crate::harness::{TIMEOUT, consul, wait_until, zookeeper};
use client::{Client, Lock};
use serde_json::Value;
use tokio::runtime::Runtime;
use tokio::time::timeout;

/// The key that the rows use. All keys that start with a slash are in the same shard of `many`.
pub(super) const KEY: &str = "/key";

const LOCK: &str = "/lock";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Keyspace {
    Default,
    OneShard,
    ManyShards,
    ZooKeeper,
    Consul,
}

impl Keyspace {
    pub(super) const ALL: [Self; 5] =
        [Self::Default, Self::OneShard, Self::ManyShards, Self::ZooKeeper, Self::Consul];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Default => "default",
            Self::OneShard => "one",
            Self::ManyShards => "many",
            Self::ZooKeeper => "zookeeper",
            Self::Consul => "consul",
        }
    }

    /// Returns the kind of port that serves this keyspace.
    pub(super) const fn api(self) -> &'static str {
        match self {
            Self::Default | Self::OneShard | Self::ManyShards => "client",
            Self::ZooKeeper | Self::Consul => self.name(),
        }
    }

    /// Returns a client that uses only this port.
    pub(super) fn connect(self, port: u16) -> Box<dyn Driver> {
        match self {
            Self::Default | Self::OneShard | Self::ManyShards => Box::new(Etcd::new(self, port)),
            Self::ZooKeeper => {
                Box::new(ZooKeeper { port, client: zookeeper::Client::connect(port, 0, None) })
            }
            Self::Consul => Box::new(Consul::new(port)),
        }
    }
}

/// The operations that every API supports. Any error fails the test.
pub(super) trait Driver {
    /// Creates the key, or replaces its value.
    fn write(&mut self, key: &str, value: &str);
    /// Reads linearizably.
    fn read(&mut self, key: &str) -> String;
    /// Watches a key, runs `change`, and waits for the notification.
    fn watch(&mut self, key: &str, change: &mut dyn FnMut());
    /// Acquires the lock unless another client holds it.
    fn try_lock(&mut self) -> bool;
    fn unlock(&mut self);
    /// Returns true if the API's own health check passes on this port.
    fn is_healthy(&mut self) -> bool;
}

struct Etcd {
    port: u16,
    client: Client,
    lock: Option<Lock>,
    runtime: Runtime,
}

impl Etcd {
    fn new(keyspace: Keyspace, port: u16) -> Self {
        let runtime = Runtime::new().unwrap();
        let builder = Client::builder([format!("127.0.0.1:{port}")]).timeout(TIMEOUT);
        let client = runtime.block_on(async { builder.keyspace(keyspace.name()).build() });
        // Use a plain client, because the default one would connect to the shard leader.
        Self { port, client: client.unwrap().plain(), lock: None, runtime }
    }

    fn run<T>(&self, call: impl IntoFuture<Output = Result<T, client::Error>>) -> T {
        self.runtime.block_on(async { timeout(TIMEOUT, call).await }).unwrap().unwrap()
    }
}

impl Driver for Etcd {
    fn write(&mut self, key: &str, value: &str) {
        // A plain client does not retry writes, and leadership may still be moving.
        let put = || self.runtime.block_on(self.client.put(key, value).into_future());
        wait_until("the key is written", || put().inspect_err(|why| println!("{why}")).is_ok());
    }

    fn read(&mut self, key: &str) -> String {
        self.run(self.client.get(key)).value_text().unwrap()
    }

    fn watch(&mut self, key: &str, change: &mut dyn FnMut()) {
        let mut watch = self.run(self.client.watch(key));
        change();
        assert_eq!(self.run(watch.next()).entry().key_text(), key);
    }

    fn try_lock(&mut self) -> bool {
        // The first client in the queue holds the lock. Check for a holder first, because acquiring
        // a held lock would block.
        if self.run(self.client.leader(LOCK)).is_none() {
            self.lock = Some(self.run(self.client.lock(LOCK).ttl(TIMEOUT)));
        }
        self.lock.is_some()
    }

    fn unlock(&mut self) {
        let lock = self.lock.take().unwrap();
        self.run(lock.release());
    }

    fn is_healthy(&mut self) -> bool {
        consul::call(self.port, "GET /health", "", TIMEOUT).is_some_and(|it| it.status == 200)
    }
}

struct ZooKeeper {
    port: u16,
    client: zookeeper::Client,
}

impl Driver for ZooKeeper {
    fn write(&mut self, key: &str, value: &str) {
        self.client.set(key, value).unwrap();
    }

    fn read(&mut self, key: &str) -> String {
        let sync = 9;
        self.client.call(sync, &[&zookeeper::string(key)]).unwrap();
        self.client.text(key).unwrap()
    }

    fn watch(&mut self, key: &str, change: &mut dyn FnMut()) {
        self.client.watch(key).unwrap();
        change();
        assert_eq!(self.client.event(), key);
    }

    fn try_lock(&mut self) -> bool {
        self.client.create(LOCK, "", zookeeper::EPHEMERAL).is_ok()
    }

    fn unlock(&mut self) {
        let delete = 2;
        self.client.call(delete, &[&zookeeper::string(LOCK), &[0xff; 4]]).unwrap();
    }

    fn is_healthy(&mut self) -> bool {
        zookeeper::word(self.port, "isro").is_ok_and(|it| it == "rw")
    }
}

struct Consul {
    port: u16,
    session: String,
}

impl Consul {
    fn new(port: u16) -> Self {
        let created = served(port, "PUT /v1/session/create", r#"{"Checks":[],"LockDelay":"0s"}"#);
        Self { port, session: created.json()["ID"].as_str().unwrap().to_owned() }
    }

    fn put(&self, path: &str, value: &str) -> Value {
        served(self.port, &format!("PUT /v1/kv{path}"), value).json()
    }
}

/// Retries a Consul API request until its outcome is known.
pub(super) fn served(port: u16, request: &str, body: &str) -> consul::Response {
    let mut response = None;
    wait_until(request, || {
        response = consul::call(port, request, body, TIMEOUT).filter(|it| it.status != 500);
        response.is_some()
    });
    response.unwrap()
}

impl Driver for Consul {
    fn write(&mut self, key: &str, value: &str) {
        assert_eq!(self.put(key, value), true);
    }

    fn read(&mut self, key: &str) -> String {
        served(self.port, &format!("GET /v1/kv{key}?consistent&raw"), "").body
    }

    fn watch(&mut self, key: &str, change: &mut dyn FnMut()) {
        let index = |it: &consul::Response| it.header("x-consul-index").unwrap().to_owned();
        let before = index(&served(self.port, &format!("GET /v1/kv{key}?consistent"), ""));
        let query = format!("GET /v1/kv{key}?index={before}&wait=10m");
        let blocked = consul::send(&format!("127.0.0.1:{}", self.port), &query, "", TIMEOUT);
        change();
        assert_ne!(index(&blocked.and_then(consul::Response::read).unwrap()), before);
    }

    fn try_lock(&mut self) -> bool {
        self.put(&format!("{LOCK}?acquire={}", self.session), "") == true
    }

    fn unlock(&mut self) {
        assert_eq!(self.put(&format!("{LOCK}?release={}", self.session), ""), true);
    }

    fn is_healthy(&mut self) -> bool {
        let read = served(self.port, &format!("GET /v1/kv{KEY}?stale"), "");
        read.header("x-consul-knownleader") == Some("true")
    }
}
