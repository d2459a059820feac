//! What a node's listeners for Consul's clients share.

use crate::auth::dispatcher::Dispatcher;
use crate::auth::service::consul::{ConsulCaller, ConsulKeyspace, setup};
use crate::auth::service::setup::KeyspaceSetup;
use crate::config::{ConsulConfig, ConsulSettings};
use crate::os::watch_runtime::Workers;
use crate::transport::identity::Origin;
use api::consul::Host;
use http::HeaderMap;
use ingress::forwarded::VIA;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::lookup_host;
use tokio::sync::OnceCell;
use tokio::time::timeout;

/// The time limit for resolving this node's own name.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Consul's side of a node.
#[derive(Debug)]
pub(in crate::frontend) struct ConsulService {
    pub(super) keyspace: ConsulKeyspace,
    pub(super) config: ConsulConfig,
    pub(super) settings: Arc<ConsulSettings>,
    /// They convert large requests and replies.
    pub(super) converters: Workers,
    pub(super) setup: KeyspaceSetup,
    own_address: OnceCell<IpAddr>,
}

/// What a connection says about the host of a caller.
#[derive(Debug)]
pub(super) struct CallerHost {
    host: Host,
    /// The node that its certificate names.
    node: Option<String>,
}

impl ConsulService {
    pub(super) fn new(config: ConsulConfig, dispatcher: &Dispatcher, converters: Workers) -> Self {
        let keyspace = ConsulKeyspace::new(dispatcher.clone());
        let settings = Arc::new(config.settings.clone());
        Self {
            keyspace,
            config,
            settings,
            converters,
            setup: setup(dispatcher),
            own_address: Default::default(),
        }
    }

    pub(super) const fn dispatcher(&self) -> &Dispatcher {
        &self.keyspace.dispatcher
    }

    /// The host of a caller, by its address and by what its certificate names. A caller on loopback is on the host that
    /// its connection comes from, which is this node's unless it is a trusted proxy's.
    pub(super) fn host_of(&self, origin: &Origin, headers: &HeaderMap) -> CallerHost {
        let named = origin.caller_address(headers).to_canonical();
        let address =
            if named.is_loopback() && !origin.from.is_loopback() { origin.from } else { named };
        // Only a name of this form counts: many hosts may share a certificate with another name.
        let node = origin.caller_name(headers).and_then(|name| {
            Some(name.strip_suffix(&self.settings.domain)?.strip_suffix(".node.")?.to_owned())
        });
        let host = Host::at(address, address.is_loopback() && !headers.contains_key(VIA));
        CallerHost { host, node }
    }

    /// Completes [`Self::host_of`] with this node's own address and with what the caller's token names. `None` if the
    /// former is not known.
    pub(super) async fn resolve(
        &self,
        CallerHost { mut host, node }: CallerHost,
        caller: &ConsulCaller,
    ) -> Option<Host> {
        if host.address.is_loopback() {
            let own = *self
                .own_address
                .get_or_try_init(|| async { self.find_own_address().await.ok_or(()) })
                .await
                .ok()?;
            if !own.is_loopback() || host.address.is_ipv6() {
                host = Host::at(own, host.is_local);
            }
        }
        let name = caller
            .node()
            .map(String::from)
            .or(node)
            .filter(|it| !it.is_empty() && !it.contains('\0'));
        Some(Host { name: name.unwrap_or(host.name), ..host })
    }

    async fn find_own_address(&self) -> Option<IpAddr> {
        let me = self.dispatcher().header().member_id.0;
        let cluster = self.keyspace.cluster().await.ok()?;
        let host = cluster.members.into_iter().find(|it| it.id == me)?.host;
        let found = timeout(RESOLVE_TIMEOUT, lookup_host((host, 0))).await.ok()?.ok()?;
        let address = found.map(|it| it.ip()).min()?;
        Some(if address.is_loopback() || address.is_unspecified() {
            Ipv4Addr::LOCALHOST.into()
        } else {
            address
        })
    }
}
