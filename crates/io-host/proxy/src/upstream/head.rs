//! Holds the path and metadata of a call as it is sent to a member.

use crate::budget::Account;
use crate::grpc::output::GRPC;
use http::header::{AUTHORIZATION, CONTENT_TYPE, TE};
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderName, HeaderValue};
use ingress::forwarded::{CALLER_ADDRESS, CALLER_NAME, VIA};
use std::sync::Arc;

pub(crate) const KEYSPACE: HeaderName = HeaderName::from_static(proto::metadata::KEYSPACE);
pub(crate) const HAS_LEADER: HeaderName = HeaderName::from_static("hasleader");
pub(crate) const NUMBER: HeaderName = HeaderName::from_static(proto::metadata::NUMBER);
pub(crate) const CONSUL_TOKEN: HeaderName = HeaderName::from_static("x-consul-token");
const GROUP: HeaderName = HeaderName::from_static(proto::metadata::GROUP);
const TOKEN: HeaderName = HeaderName::from_static("token");

/// The keyspace used by all Consul API requests.
pub(crate) const CONSUL_KEYSPACE: HeaderValue = HeaderValue::from_static("consul");

/// etcd ignores the client certificate of a call that has this header. A Trimaran server does the
/// same for [`VIA`].
pub(crate) const GATEWAY: HeaderName = HeaderName::from_static("grpcgateway-accept");

/// The headers that determine a call's identity, keyspace and shard.
const CALLER_KEYS: [HeaderName; 6] =
    [TOKEN, AUTHORIZATION, CONSUL_TOKEN, HeaderName::from_static(CALLER_NAME), KEYSPACE, GROUP];

/// The path and headers of a call.
#[derive(Clone, Debug)]
pub(crate) struct Head {
    pub(crate) path: PathAndQuery,
    pub(crate) headers: HeaderMap,
    /// The account that responses are charged to.
    pub(crate) account: Arc<Account>,
}

/// The credentials, keyspace and shard of a call. Calls with equal values have the same permissions
/// and see the same keys.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct Caller([Option<HeaderValue>; 6]);

impl Head {
    pub(crate) fn caller(&self) -> Caller {
        Caller(CALLER_KEYS.map(|key| self.headers.get(key).cloned()))
    }

    /// Returns the caller's auth token, if any.
    pub(crate) fn token(&self) -> Option<&HeaderValue> {
        self.headers.get(TOKEN).or_else(|| self.headers.get(AUTHORIZATION))
    }

    /// Returns the keyspace name, or `None` for `default`.
    pub(crate) fn keyspace(&self) -> Option<&HeaderValue> {
        self.headers.get(KEYSPACE).filter(|name| *name != "default")
    }

    /// Returns the keyspace name, including for `default`.
    pub(crate) fn keyspace_name(&self) -> &[u8] {
        self.headers.get(KEYSPACE).map_or(client_core::DEFAULT_KEYSPACE, HeaderValue::as_bytes)
    }

    /// Builds the head for another call on behalf of the same caller. The proxy has no permissions
    /// of its own.
    pub(crate) fn sibling(&self, path: &'static str) -> Self {
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, GRPC);
        headers.insert(TE, HeaderValue::from_static("trailers"));
        let others = [VIA, CALLER_ADDRESS].map(HeaderName::from_static);
        for key in CALLER_KEYS.into_iter().chain(others).chain([HAS_LEADER, GATEWAY]) {
            for value in self.headers.get_all(&key) {
                headers.append(&key, value.clone());
            }
        }
        Self { path: PathAndQuery::from_static(path), headers, account: Arc::clone(&self.account) }
    }
}
