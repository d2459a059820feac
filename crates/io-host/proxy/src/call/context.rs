//! Holds what calls share, and puts the caller's identity and the proxy's defaults into their metadata.

use super::writers::SharedWriters;
use crate::bounds::ALLOWANCE_BYTES;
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

/// The state of the whole proxy.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) memory: Arc<Budget>,
    /// What each connection may hold beside that. All together get at most a quarter of it.
    allowance: usize,
    pub(super) feeds: Arc<Feeds>,
    pub(crate) writers: SharedWriters,
    pub(crate) keyspace: Option<HeaderValue>,
    pub(super) consistency: Consistency,
    /// Random; it shows that a call has been here before.
    id: HeaderValue,
}

/// One connection of a client.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) shared: Arc<Shared>,
    pub(crate) account: Arc<Account>,
    /// For reads that get the level `session` from the proxy.
    pub(super) session: SessionState,
    /// It has changed keys by a call that returns no token, such as a lease's revocation, or has taken a lock. Only
    /// linearizable reads are sure to see that.
    pub(super) has_left_session: AtomicBool,
    /// Read-locked while a watch is being created. A write waits for that, so that a watch sees a put sent after it.
    pub(super) order: Arc<RwLock<()>>,
    pub(crate) from: IpAddr,
    /// `from`, as the value of a header.
    address: Option<HeaderValue>,
    /// The common name in its verified certificate.
    name: Option<HeaderValue>,
}

impl Shared {
    pub(crate) fn new(config: &Config) -> Result<Arc<Self>, ConfigError> {
        let keyspace = config.keyspace.as_ref().map(|name| {
            HeaderValue::from_str(name).map_err(|_| ConfigError::BadKeyspace(name.clone()))
        });
        let memory = budget::budget(config.buffer_bytes);
        Ok(Arc::new(Self {
            cluster: Cluster::new(config)?,
            feeds: Feeds::new(budget::account(
                &memory,
                Ipv4Addr::UNSPECIFIED.into(),
                ALLOWANCE_BYTES,
            )),
            memory,
            allowance: ALLOWANCE_BYTES.min(config.buffer_bytes / 4 / config.connections_max.max(1)),
            writers: Writers::new(random_seed(), true).into(),
            keyspace: keyspace.transpose()?,
            consistency: config.consistency,
            id: random_seed().into(),
        }))
    }

    /// Discovers the members before the first call, and follows them between calls. That works only in a cluster without users.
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
            account: budget::account(&shared.memory, address, shared.allowance),
            session: SessionState::default(),
            has_left_session: AtomicBool::new(false),
            order: Arc::default(),
            from: address,
            address: address.to_string().parse().ok(),
            name: name.and_then(|name| BASE64_STANDARD.encode(name).parse().ok()),
        }
    }

    /// The call as it goes to a member. What the client says about its own name and address is dropped.
    pub(crate) fn head(&self, path: PathAndQuery, mut headers: HeaderMap) -> Result<Head, Status> {
        let shared = &self.shared;
        if headers.get_all(VIA).iter().any(|id| *id == shared.id) {
            let text = format!("{UNREACHABLE}: it leads back to this proxy; check --endpoints");
            return Err(Cause::Unreachable.unavailable(text));
        }
        // The certificate of another proxy is not the caller either.
        let name = self.name.as_ref().filter(|_| !headers.contains_key(VIA));
        for (key, value) in [(CALLER_NAME, name), (CALLER_ADDRESS, self.address.as_ref())] {
            match value {
                Some(value) => headers.insert(key, value.clone()),
                None => headers.remove(key),
            };
        }
        // A stream's messages may go out as several calls.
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
