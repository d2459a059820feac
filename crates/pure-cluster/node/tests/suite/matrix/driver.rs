//! The keyspaces of the matrix, and a minimal client for the data model of each.

#![expect(clippy::result_large_err, reason = "the rows match on the response that refused a call")]

use super::Site;
use crate::harness::{about, pair};
use base::{KeyspaceId, WatchKey};
use bytes::Bytes;
use metadata::keyspace::{NewKeyspace, Partition, ServiceKind};
use model::contract::Response as _;
use node::event::{
    Body, Caller, Consistency, Event, Filter, KeyRange, Request, Response, ServiceResponse,
    WatchOpen,
};
use zookeeper::{Acl, Attachment, Mode, Outcome, permission};

/// The key that the rows use. It is a path, because ZooKeeper requires one.
pub(super) const KEY: &str = "/key";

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

    const fn name(self) -> &'static str {
        match self {
            Self::Default => "default",
            Self::OneShard => "one",
            Self::ManyShards => "many",
            Self::ZooKeeper => "zookeeper",
            Self::Consul => "consul",
        }
    }

    pub(super) fn id(self) -> KeyspaceId {
        KeyspaceId::named(self.name())
    }

    /// Returns the keyspace's definition with only the required settings, or `None` for `default`,
    /// which always exists.
    pub(super) fn definition(self) -> Option<NewKeyspace> {
        let service = match self {
            Self::Default => return None,
            Self::OneShard | Self::ManyShards => ServiceKind::Etcd,
            Self::ZooKeeper => ServiceKind::ZooKeeper,
            Self::Consul => ServiceKind::Consul,
        };
        Some(NewKeyspace {
            name: self.name().into(),
            service,
            shards: if self == Self::ManyShards { 3 } else { 1 },
            replicas: None,
            partition: Partition::default(),
            protocol: None,
        })
    }
}

/// A client for one keyspace on one node. A failed request returns its entire response as the
/// error.
#[derive(Clone, Copy, Debug)]
pub(super) struct Client {
    pub(super) keyspace: Keyspace,
    pub(super) at: usize,
}

impl Client {
    pub(super) fn request(self, body: Body) -> Request {
        about(self.keyspace.id(), body)
    }

    pub(super) fn send(
        self,
        site: &mut Site,
        request: Request,
    ) -> Result<ServiceResponse, Response> {
        match site.cluster.execute(self.at, request) {
            Response::Service(response) if response.is_ok() => Ok(response),
            other => Err(other),
        }
    }

    /// Creates the key, or replaces its value.
    pub(super) fn write(self, site: &mut Site, key: &str, value: &str) -> Result<(), Response> {
        let request = self.write_request(site, key, value)?;
        self.send(site, request).map(drop)
    }

    pub(super) fn write_request(
        self,
        site: &mut Site,
        key: &str,
        value: &str,
    ) -> Result<Request, Response> {
        let data = Bytes::copy_from_slice(value.as_bytes());
        let command = match self.keyspace {
            Keyspace::Default | Keyspace::OneShard | Keyspace::ManyShards => {
                etcd::Command::Put(pair(key, value)).into()
            }
            Keyspace::Consul => {
                let pair =
                    consul::Target::Pair { key: key.into(), value: data, flags: 0, session: None };
                let ops = vec![consul::Op::new(consul::Verb::Set, pair)];
                consul::Command::from(consul::Action::Txn { ops, wants_rows: false }).into()
            }
            Keyspace::ZooKeeper => {
                let path = key.to_owned().into();
                let op = if self.read(site, key, Consistency::LINEARIZABLE)?.is_some() {
                    zookeeper::Op::SetData { path, data: Some(data), version: -1 }
                } else {
                    zookeeper::Op::Create {
                        path,
                        data: Some(data),
                        acls: [Acl::world(permission::ALL)].into(),
                        mode: Mode::Persistent,
                        is_sequential: false,
                    }
                };
                zookeeper::Command::Write {
                    session: self.connect(site)?,
                    credentials: [].into(),
                    time_ms: 0,
                    transactions: vec![vec![op]],
                }
                .into()
            }
        };
        Ok(self.request(Body::Write(command)))
    }

    pub(super) fn delete(self, site: &mut Site, key: &str) -> Result<(), Response> {
        let command = match self.keyspace {
            Keyspace::Default | Keyspace::OneShard | Keyspace::ManyShards => {
                let range = KeyRange::One(key.to_owned().into());
                etcd::Command::DeleteRange(etcd::DeleteRange { range, want_previous: false }).into()
            }
            Keyspace::Consul => on_pair(consul::Verb::Delete, key, None),
            Keyspace::ZooKeeper => {
                let op = zookeeper::Op::Delete { path: key.to_owned().into(), version: -1 };
                on_znode(self.connect(site)?, op)
            }
        };
        self.run(site, command).map(drop)
    }

    /// Acquires a lock on a key that does not exist. Returns the commands that release it and end
    /// its session.
    pub(super) fn lock(
        self,
        site: &mut Site,
        key: &str,
    ) -> Result<Vec<any_model::Command>, Response> {
        let (take, release) = match self.keyspace {
            Keyspace::Default | Keyspace::OneShard | Keyspace::ManyShards => {
                let grant = etcd::Command::LeaseGrant(etcd::LeaseGrant { id: 0, ttl_s: 600 });
                let granted = self.run(site, grant.into())?;
                let ServiceResponse::Etcd(etcd::Response {
                    result: Ok(etcd::OpResult::LeaseGrant { id, .. }),
                    ..
                }) = granted
                else {
                    panic!("{granted:?}")
                };
                let put = etcd::Command::Put(etcd::Put { lease: Some(id), ..pair(key, HOLDER) });
                (put.into(), vec![etcd::Command::LeaseRevoke { id }.into()])
            }
            Keyspace::Consul => {
                let id = consul::Uuid(site.cluster.requests.into());
                let session = consul::Session { id, node: "agent".into(), ..Default::default() };
                let node = consul::Node { name: "agent".into(), ..Default::default() };
                // Use a heartbeat interval that keeps the agent alive for longer than any row runs.
                let heartbeat = consul::Enrollment { node, started_ms: 1, interval_ms: 3_600_000 };
                for action in [
                    consul::Action::Enroll(heartbeat.into()),
                    consul::Action::CreateSession(session.into()),
                ] {
                    self.run(site, consul::Command::from(action).into())?;
                }
                let destroy = consul::Command::from(consul::Action::DestroySession(id));
                let release = vec![on_pair(consul::Verb::Unlock, key, Some(id)), destroy.into()];
                (on_pair(consul::Verb::Lock, key, Some(id)), release)
            }
            Keyspace::ZooKeeper => {
                let session = self.connect(site)?;
                let create = zookeeper::Op::Create {
                    path: key.to_owned().into(),
                    data: Some(HOLDER.into()),
                    acls: [Acl::world(permission::ALL)].into(),
                    mode: Mode::Ephemeral,
                    is_sequential: false,
                };
                (on_znode(session, create), vec![zookeeper::Command::Close { session }.into()])
            }
        };
        self.run(site, take).map(|_| release)
    }

    pub(super) fn run(
        self,
        site: &mut Site,
        command: any_model::Command,
    ) -> Result<ServiceResponse, Response> {
        self.send(site, self.request(Body::Write(command)))
    }

    /// Opens a ZooKeeper session.
    pub(super) fn connect(self, site: &mut Site) -> Result<Attachment, Response> {
        self.resume(site, 0)
    }

    /// Resumes the session with this ID, or opens a new session if the ID is 0.
    pub(super) fn resume(self, site: &mut Site, id: i64) -> Result<Attachment, Response> {
        let secret = "secret".into();
        let connect =
            zookeeper::Command::Connect { id, secret, timeout_ms: 10_000, seen: 0, source: 0 };
        let response = self.send(site, self.request(Body::Write(connect.into())))?;
        let ServiceResponse::ZooKeeper(response) = response else { panic!("{response:?}") };
        let reply = &response.replies[0];
        let [Outcome::Connected { id, .. }] = reply.outcomes[..] else { panic!("{reply:?}") };
        Ok(Attachment { id, owner: reply.zxid })
    }

    pub(super) fn read(
        self,
        site: &mut Site,
        key: &str,
        level: Consistency,
    ) -> Result<Option<Bytes>, Response> {
        let query = match self.keyspace {
            Keyspace::Default | Keyspace::OneShard | Keyspace::ManyShards => {
                let range = KeyRange::One(key.to_owned().into());
                etcd::Query::Range(etcd::RangeQuery::of(range)).into()
            }
            Keyspace::Consul => consul::Query::from(consul::Read::Pair(key.into())).into(),
            Keyspace::ZooKeeper => {
                let reads =
                    vec![zookeeper::Read::Data { path: key.to_owned().into(), watch: false }];
                zookeeper::Query::Read { session: None, credentials: [].into(), reads }.into()
            }
        };
        match site.cluster.execute(self.at, self.request(Body::Read(query)).with(level)) {
            Response::Service(response) => Ok(value_in(response)),
            other => Err(other),
        }
    }

    /// Opens a watch on the key, and waits until it is established.
    pub(super) fn watch(self, site: &mut Site, key: &str) -> WatchKey {
        let filter: Filter = match self.keyspace {
            Keyspace::Default | Keyspace::OneShard | Keyspace::ManyShards => {
                let range = KeyRange::One(key.to_owned().into());
                etcd::WatchFilter { range, no_put: false, no_delete: false, want_previous: false }
                    .into()
            }
            Keyspace::Consul => {
                consul::WatchFilter::of(&consul::Read::Pair(key.into())).unwrap().into()
            }
            Keyspace::ZooKeeper => zookeeper::WatchFilter.into(),
        };
        let open = WatchOpen {
            caller: Caller::Anonymous,
            keyspace: self.keyspace.id(),
            shard: None,
            filter,
            from: None,
            credit: 1,
        };
        let key = WatchKey(site.cluster.watched.len() as u64 + 1);
        site.cluster.step(self.at, Event::Watch { key, open });
        site.cluster.run(|it| it.watched.iter().any(|(watch, _)| *watch == key));
        key
    }
}

/// The value of a lock. Consul clients send it again when they release the lock.
const HOLDER: &str = "holder";

fn on_pair(verb: consul::Verb, key: &str, session: Option<consul::Uuid>) -> any_model::Command {
    let pair = consul::Target::Pair { key: key.into(), value: HOLDER.into(), flags: 0, session };
    let ops = vec![consul::Op::new(verb, pair)];
    consul::Command::from(consul::Action::Txn { ops, wants_rows: false }).into()
}

pub(super) fn on_znode(session: Attachment, op: zookeeper::Op) -> any_model::Command {
    let transactions = vec![vec![op]];
    zookeeper::Command::Write { session, credentials: [].into(), time_ms: 0, transactions }.into()
}

/// Extracts the value from the response to a single-key read.
fn value_in(response: ServiceResponse) -> Option<Bytes> {
    match response {
        ServiceResponse::Etcd(etcd::Response {
            result: Ok(etcd::OpResult::Range(range)), ..
        }) => range.kvs.first().map(|it| it.value.clone()),
        ServiceResponse::Consul(response) => match &response.rows.first()?.value {
            consul::Value::Pair(pair) => Some(pair.value.clone()),
            other => panic!("{other:?}"),
        },
        ServiceResponse::ZooKeeper(response) => match &response.replies[0].outcomes[0] {
            Outcome::Data { data, .. } => data.clone(),
            Outcome::Failed { code: zookeeper::Code::NoNode } => None,
            other => panic!("{other:?}"),
        },
        other => panic!("{other:?}"),
    }
}
