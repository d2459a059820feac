//! Builds the requests that write numeric keys to each kind of keyspace and read them back.

use crate::workload::generate;
use base::{KeyspaceId, NodeId};
use bytes::Bytes;
use etcd::{Command, OpResult, Put};
use metadata::keyspace::KeyspaceChange;
use model::contract::Response as _;
use node::event::{Body, Request, Response, ServiceResponse};

/// A keyspace, or the metadata group, whose availability for writes is checked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Store {
    Metadata,
    Default,
    /// A Consul keyspace, which has a replica on every voter.
    Consul,
    /// A sharded keyspace, with the default number of replicas per shard.
    Sharded,
}

impl Store {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Metadata => "the metadata group",
            Self::Default => "default",
            Self::Consul => "consul",
            Self::Sharded => "sharded",
        }
    }

    pub(crate) fn keyspace(self) -> KeyspaceId {
        match self {
            Self::Metadata | Self::Default => KeyspaceId::DEFAULT,
            Self::Consul | Self::Sharded => KeyspaceId::named(self.name()),
        }
    }

    /// Returns a write request. The metadata group has no keys, so it gets a no-op change for the
    /// member `node`.
    pub(crate) fn write(self, node: NodeId, key: u64, value: Bytes) -> Request {
        let key = key.to_string();
        let body = match self {
            Self::Metadata => Body::ChangeKeyspaces(KeyspaceChange::Offline { node, on: false }),
            Self::Default | Self::Sharded => {
                let put = Put {
                    key: key.into(),
                    value: Some(value),
                    lease: Some(0),
                    want_previous: false,
                };
                Body::Write(Command::Put(put).into())
            }
            Self::Consul => {
                let pair = consul::Target::Pair { key, value, flags: 0, session: None };
                let ops = vec![consul::Op::new(consul::Verb::Set, pair)];
                Body::Write(
                    consul::Command::from(consul::Action::Txn { ops, wants_rows: false }).into(),
                )
            }
        };
        generate::request(self.keyspace(), body)
    }

    /// Returns a request that reads all keys, or `None` for the metadata group.
    pub(crate) fn read(self) -> Option<Request> {
        match self {
            Self::Metadata => None,
            Self::Default | Self::Sharded => Some(generate::keys_of(self.keyspace())),
            Self::Consul => {
                let query = consul::Query::from(consul::Read::Keys(String::new()));
                Some(generate::request(self.keyspace(), Body::Read(query.into())))
            }
        }
    }
}

/// Returns true if this response to [`Store::write`] reports success.
pub(crate) fn is_acknowledgement(response: &Response) -> bool {
    match response {
        Response::Service(response) => response.is_ok(),
        Response::Error(_)
        | Response::KeyspaceUnchanged(_)
        | Response::Unchanged(_)
        | Response::Blocked(_) => false,
        _ => true,
    }
}

/// Returns the keys in a successful response to [`Store::read`].
pub(crate) fn keys_in(response: &Response) -> Option<Vec<u64>> {
    match response {
        Response::Service(ServiceResponse::Etcd(it)) => match &it.result {
            Ok(OpResult::Range(found)) => Some(generate::numbers(found)),
            _ => None,
        },
        Response::Service(ServiceResponse::Consul(it)) if it.is_ok() => {
            it.rows.iter().map(|row| row.pair_key().parse().ok()).collect()
        }
        _ => None,
    }
}
