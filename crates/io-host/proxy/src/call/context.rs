//! Holds the state shared between calls, and adds the caller's identity and the proxy's defaults to
//! their metadata.

use super::writers::SharedWriters;
use crate::bounds::{ALLOWANCE_BYTES, LEASE_ALLOWANCE_BYTES};
use crate::budget::{self, Account};
use crate::config::{Config, ConfigError};
use crate::upstream::cluster::Cluster;
use crate::upstream::head::{GATEWAY, Head, KEYSPACE};
use crate::watch::feeds::Feeds;
use base64::prelude::{BASE64_STANDARD, Engine};
use client::Consistency;
use client::driver::{SessionState, random_seed};
use client_core::{UNREACHABLE, Writers};
use http::header::CONTENT_LENGTH;
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderName, HeaderValue};
use ingress::budget::Budget;
use ingress::forwarded;
use proto::cause::Cause;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use tokio::sync::RwLock;
use tonic::Status;

const VIA: HeaderName = HeaderName::from_static(forwarded::VIA);
const CALLER_NAME: HeaderName = HeaderName::from_static(forwarded::CALLER_NAME);
const CALLER_ADDRESS: HeaderName = HeaderName::from_static(forwarded::CALLER_ADDRESS);

/// The state shared by all connections of a proxy.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) cluster: Arc<Cluster>,
    /// The budgets for the memory of client connections, and of their calls and messages.
    pub(crate) connection_memory: Arc<Budget>,
    pub(crate) memory: Arc<Budget>,
    pub(super) feeds: Arc<Feeds>,
    pub(crate) writers: SharedWriters,
    pub(crate) keyspace: Option<HeaderValue>,
    pub(super) consistency: Consistency,
    /// A random ID for this proxy, used to detect forwarding loops.
    id: HeaderValue,
}

/// The state of one client connection.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) shared: Arc<Shared>,
    pub(crate) account: Arc<Account>,
    /// The account for keep-alive streams, which must outlast a burst of other calls.
    pub(crate) leases: Arc<Account>,
    /// The session for reads to which the proxy applies the `session` level.
    pub(super) session: SessionState,
    /// Whether the client has taken a lock, or has changed keys with a call that returns no session
    /// token, such as a lease revocation. After that, only linearizable reads are guaranteed to see
    /// its changes.
    pub(super) has_left_session: AtomicBool,
    /// Held for reading while a watch is being created. Writes wait for the lock, so that a watch
    /// sees every put that was sent after it.
    pub(super) order: Arc<RwLock<()>>,
    pub(crate) from: IpAddr,
    /// `from` as a header value.
    address: Option<HeaderValue>,
    /// The common name in the client's verified certificate.
    name: Option<HeaderValue>,
}

impl Shared {
    pub(crate) fn new(config: &Config) -> Result<Arc<Self>, ConfigError> {
        let keyspace = config.keyspace.as_ref().map(|name| {
            HeaderValue::from_str(name).map_err(|_| ConfigError::BadKeyspace(name.clone()))
        });
        let (connection_memory, memory) = budget::memory(config);
        Ok(Arc::new(Self {
            cluster: Cluster::new(config)?,
            feeds: Feeds::new(budget::account(
                &memory,
                Ipv4Addr::UNSPECIFIED.into(),
                ALLOWANCE_BYTES,
            )),
            memory,
            connection_memory,
            writers: Writers::new(random_seed(), true).into(),
            keyspace: keyspace.transpose()?,
            consistency: config.consistency,
            id: random_seed().into(),
        }))
    }

    /// Discovers the members before the first call, and keeps the list up to date between calls.
    /// This only works if the cluster has no users.
    pub(crate) async fn discover(self: Arc<Self>) {
        let nobody = Client::new(&self, Ipv4Addr::UNSPECIFIED.into(), None);
        if let Ok(head) = nobody.head(PathAndQuery::from_static("/"), HeaderMap::new()) {
            self.cluster.follow_members_anonymously(&head).await;
        }
    }
}

impl Client {
    pub(crate) fn new(shared: &Arc<Shared>, address: IpAddr, name: Option<&str>) -> Self {
        Self {
            shared: Arc::clone(shared),
            account: budget::account(&shared.memory, address, ALLOWANCE_BYTES),
            leases: budget::account(&shared.memory, address, LEASE_ALLOWANCE_BYTES),
            session: SessionState::default(),
            has_left_session: AtomicBool::new(false),
            order: Arc::default(),
            from: address,
            address: address.to_string().parse().ok(),
            name: name.and_then(|name| BASE64_STANDARD.encode(name).parse().ok()),
        }
    }

    /// Builds the headers of the call to send to a member. Any name or address that the client
    /// claims for itself is removed.
    pub(crate) fn head(&self, path: PathAndQuery, mut headers: HeaderMap) -> Result<Head, Status> {
        let shared = &self.shared;
        if headers.get_all(VIA).iter().any(|id| *id == shared.id) {
            let text =
                format!("{UNREACHABLE}: the endpoint leads back to this proxy; check --endpoints");
            return Err(Cause::Unreachable.unavailable(text));
        }
        // If the call came through another proxy, the certificate identifies that proxy and not the
        // caller.
        let name = self.name.as_ref().filter(|_| !headers.contains_key(VIA));
        for (key, value) in [(CALLER_NAME, name), (CALLER_ADDRESS, self.address.as_ref())] {
            match value {
                Some(value) => headers.insert(key, value.clone()),
                None => headers.remove(key),
            };
        }
        // The messages of a stream may be forwarded as separate calls.
        headers.remove(CONTENT_LENGTH);
        headers.append(VIA, shared.id.clone());
        if shared.cluster.is_secure() {
            headers.insert(GATEWAY, HeaderValue::from_static("*/*"));
        }
        if let Some(keyspace) = &shared.keyspace {
            headers.entry(KEYSPACE).or_insert_with(|| keyspace.clone());
        }
        Ok(Head { path, headers, account: Arc::clone(&self.account) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_cannot_forge_caller_headers_and_callers_stay_distinct() {
        let shared = Shared::new(&Config::new(vec!["http://127.0.0.1:1".into()])).unwrap();
        let head = |name, claims: &[(HeaderName, &'static str)]| {
            let claims = claims.iter().map(|(key, it)| (key.clone(), HeaderValue::from_static(it)));
            let client = Client::new(&shared, [10, 0, 0, 1].into(), name);
            client.head(PathAndQuery::from_static("/"), claims.collect()).unwrap()
        };
        let all = |head: &Head, key| head.headers.get_all(key).iter().cloned().collect::<Vec<_>>();
        let root = (CALLER_NAME, "cm9vdA==");
        let claims = [root.clone(), root, (CALLER_ADDRESS, "10.0.0.2")];
        let ann = head(Some("ann"), &claims);
        let nobody = head(None, &claims);
        assert_eq!(all(&ann, CALLER_NAME), ["YW5u"]);
        assert_eq!(all(&ann, CALLER_ADDRESS), ["10.0.0.1"]);
        assert!(all(&nobody, CALLER_NAME).is_empty());
        assert!(all(&head(Some("edge"), &[(VIA, "7")]), CALLER_NAME).is_empty());

        let token = |it| head(None, &[(HeaderName::from_static("token"), it)]).caller();
        assert!(ann.caller() != nobody.caller() && token("a") != token("b"));
        assert_eq!(ann.caller(), ann.sibling("/other").caller());
    }
}
