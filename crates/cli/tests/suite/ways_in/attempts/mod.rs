//! Defines one request for each method and route, along with its class. These tables are
//! independent of the server's own.

mod calls;
mod complete;
mod peer;
mod routes;
pub(super) mod zookeeper;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Each keyspace contains the secret for its data model. The lengths are multiples of three, so
/// that the secrets are still recognizable in base64.
pub(super) const ETCD_SECRET: &str = "hush-of-etcd";
pub(super) const CONSUL_SECRET: &str = "hush-for-consul";
pub(super) const ZOOKEEPER_SECRET: &str = "hush-for-zookeeper";

/// The API that a listener must serve to understand a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Api {
    Grpc,
    Gateway,
    Dashboard,
    /// The HTTP pages that proxies and agents also serve.
    Pages,
    MemberPages,
    Consul,
    Dns,
    ZooKeeper,
    Words,
    Peer,
}

/// The kind of access that a request needs, which determines who may make it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Class {
    /// Served to every caller.
    Probe,
    /// May be served or rejected, but must not reveal a secret.
    Harmless,
    /// Describes the cluster.
    Description,
    /// Accesses etcd keys or leases.
    Keys,
    Administration,
    /// Never served, such as an etcd API call on the Consul keyspace.
    Unserved,
    /// Returns the Consul secret to an authorized caller. Other callers may get a filtered result.
    ConsulRead,
    /// Requires some other Consul ACL permission.
    ConsulRight,
    /// Requires a permission in a znode's ACL.
    Znode,
    /// Allowed for everyone by the znode's ACL.
    PublicZnode,
}

#[derive(Clone, Debug)]
pub(super) struct Attempt {
    pub(super) api: Api,
    pub(super) class: Class,
    /// For HTTP, the method and target. For other protocols, just a name for the attempt.
    pub(super) line: String,
    /// The keyspace to send in the request metadata, or an empty string for none.
    pub(super) keyspace: &'static str,
    pub(super) body: Bytes,
    /// A substring of the error that an authorized caller may get. Destructive requests target
    /// something that does not exist, so this error shows that the request passed the permission
    /// check.
    pub(super) late_error: Option<&'static str>,
}

impl Attempt {
    pub(super) fn new(api: Api, class: Class, line: &str, body: impl Into<Bytes>) -> Self {
        Self { api, class, line: line.into(), keyspace: "", body: body.into(), late_error: None }
    }

    /// Returns true if the response is a stream that continues until the caller closes it.
    pub(super) fn is_endless(&self) -> bool {
        let line = self.line.to_lowercase();
        ["watch", "observe", "keepalive"].iter().any(|it| line.ends_with(it))
    }

    pub(super) fn mentions(&self, parts: &[&str]) -> bool {
        parts.iter().any(|it| self.line.contains(it))
    }
}

/// The cluster-assigned IDs that requests refer to.
#[derive(Clone, Default, Debug)]
pub(super) struct Ids {
    pub(super) cluster: u64,
    /// The member IDs by peer URL.
    pub(super) members: BTreeMap<String, u64>,
    pub(super) groups: Vec<u64>,
    /// The IDs of Consul objects by placeholder, such as `$SESSION`.
    pub(super) consul: BTreeMap<&'static str, String>,
}

impl Ids {
    /// Replaces the placeholders in a table row. `$NEW` becomes an unused name, and `<text>`
    /// becomes that text in base64.
    pub(super) fn fill(&self, row: &str) -> String {
        static NAMES: AtomicUsize = AtomicUsize::new(0);
        let new = format!("new{}", NAMES.fetch_add(1, Ordering::Relaxed));
        let mut row = row.replace("$NEW", &new).replace("$SECRET", CONSUL_SECRET);
        for name in ["$SESSION", "$TOKEN", "$POLICY", "$ROLE"] {
            let id = self.consul.get(name).map(String::as_str);
            row = row.replace(name, id.unwrap_or("11111111-1111-1111-1111-111111111111"));
        }
        let mut filled = String::new();
        for (index, part) in row.split(['<', '>']).enumerate() {
            filled += &if index % 2 == 0 { part.into() } else { BASE64_STANDARD.encode(part) };
        }
        filled
    }
}

/// Returns all attempts for the listener with this URL, ordered so that a fully authorized caller
/// can make them in sequence.
pub(super) fn all(ids: &Ids, url: &str) -> Vec<Attempt> {
    [calls::all(ids), routes::all(ids), zookeeper::all(), peer::all(ids, url)].concat()
}

/// Encodes a gRPC message with its length prefix.
pub(super) fn frame(message: &impl prost::Message) -> Bytes {
    let length = (message.encoded_len() as u32).to_be_bytes();
    [&[0], &length[..], &message.encode_to_vec()].concat().into()
}
