//! Tracks the other nodes and their send queues.

use super::admission;
use super::link::LinkMonitor;
use super::send_queue::SendQueue;
use crate::lane::event_loop::Execution;
use crate::lane::inbox::Inbox;
use crate::lane::starter::Starter;
use crate::metrics::{LiveMetrics, PeerMeter};
use crate::os::clock::PeerClocks;
use crate::transport::certificates::PeerTls;
use base::{ClusterId, Incarnation, NodeId};
use bytes::Bytes;
use fnv::FnvHashMap;
use node::event::{Class, Connections, Trust};
use node::lane::boot::Peer;
use node::peer::hello::Hello;
use parking_lot::{Mutex, RwLock};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use std::sync::Arc;
use std::time::Duration;
use tls::Target;
use tokio::sync::{Notify, mpsc, watch};

/// Timeout for the dialling side to send its part of the handshake.
pub(super) const HELLO_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum number of unknown nodes that may connect. Every other member may have joined while this
/// node was down, and any of them may be the leader that it needs.
const UNKNOWN_NODES_MAX: usize = base::limits::MEMBERS_MAX;

/// The identity that this node presents to its peers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LocalIdentity {
    pub(crate) cluster: ClusterId,
    pub(crate) me: NodeId,
    pub(crate) incarnation: Incarnation,
}

impl LocalIdentity {
    pub(super) fn hello(self, to: NodeId, class: Class) -> Hello {
        Hello {
            cluster: self.cluster,
            node: self.me,
            incarnation: self.incarnation,
            to,
            class,
            registered: None,
            introduces: true,
        }
    }
}

/// Settings for peer connections.
#[derive(Clone, Debug)]
pub(crate) struct PeerOptions {
    /// How long sent data may remain unacknowledged.
    pub(crate) silence: Duration,
    pub(crate) tls: PeerTls,
}

/// The connections to all other nodes. The set changes with membership.
#[derive(Debug)]
pub(crate) struct PeerConnections {
    pub(super) identity: LocalIdentity,
    pub(super) options: PeerOptions,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) clocks: Arc<PeerClocks>,
    /// Validates handshakes and tracks the peers' address changes. Only `None` in connection tests.
    pub(crate) starter: Option<Arc<Starter>>,
    /// The list of peers as last provided by the lane.
    lane_peers: Mutex<Vec<Peer>>,
    pub(super) counted: LiveMetrics,
    remotes: RwLock<FnvHashMap<NodeId, Arc<RemoteNode>>>,
    /// Sends new peers to the dialler. The queue is bounded by the number of peers.
    new_peers: mpsc::UnboundedSender<Arc<RemoteNode>>,
}

/// Receives each new peer once, so that it can be dialled.
pub(crate) type NewPeers = mpsc::UnboundedReceiver<Arc<RemoteNode>>;

/// The state of one peer.
#[derive(Debug)]
pub(crate) struct RemoteNode {
    pub(super) id: NodeId,
    pub(super) name: String,
    pub(super) urls: Vec<Target>,
    /// Set to 1 while the peer is unreachable and its name cannot be resolved.
    pub(super) unresolved: Gauge,
    pub(super) link: Arc<LinkMonitor>,
    pub(super) outbound: [OutboundConnection; Class::COUNT],
    /// Counts the bytes received from the peer.
    pub(super) received: Counter,
    /// The lane's latest instruction for the outgoing connections.
    orders: watch::Sender<Connections>,
    /// The disk incarnation of the process listening at the peer's URLs, or `None` while this node
    /// is not connected to it.
    pub(super) incarnation: watch::Sender<Option<Incarnation>>,
    /// The peer's disk incarnation as registered in the metadata.
    pub(super) registered: watch::Sender<Option<Incarnation>>,
    /// The lane's level of trust in the peer.
    trust: watch::Sender<Trust>,
    /// Set to close the peer's connections when it is removed or its URLs change.
    retired: watch::Sender<bool>,
}

/// An outgoing connection to a peer.
#[derive(Debug)]
pub(super) struct OutboundConnection {
    pub(super) send_queue: SendQueue,
    /// Notified when the peer is known to be up, to skip the backoff.
    pub(super) redial: Notify,
}

impl RemoteNode {
    fn new(peer: Peer, inbox: &Arc<Inbox>, counted: &LiveMetrics) -> Self {
        let link = Arc::new(LinkMonitor::new(peer.id, Arc::clone(inbox)));
        // An unknown node's ID is untrusted and must not become a metric label.
        let member = !peer.urls.is_empty();
        let meter =
            |class| if member { counted.peer(peer.id, class) } else { PeerMeter::default() };
        let outbound = Class::ALL.map(|class| {
            let send_queue = SendQueue::new(class, Arc::clone(&link), meter(class));
            OutboundConnection { send_queue, redial: Notify::new() }
        });
        let received = if member { counted.received_from(peer.id) } else { Counter::default() };
        let unresolved = if member { counted.unresolved(peer.id) } else { Gauge::default() };
        let Peer { id, name, urls, registered, trust } = peer;
        // Use the URL for a member that has not started and has no name yet. It keeps its
        // connections when it gets a name.
        let name = urls.first().filter(|_| name.is_empty()).cloned().unwrap_or(name);
        let urls = urls.iter().map(|url| Target::new(url)).collect();
        Self {
            id,
            name,
            urls,
            unresolved,
            link,
            outbound,
            received,
            orders: watch::Sender::new(Connections::Keep),
            incarnation: watch::Sender::new(None),
            registered: watch::Sender::new(registered),
            trust: watch::Sender::new(trust),
            retired: watch::Sender::new(false),
        }
    }

    /// Returns true if the process listening at the peer's URLs has a disk other than
    /// `incarnation`. Only that process counts as the member.
    pub(super) fn is_other_than(&self, incarnation: Incarnation) -> bool {
        self.incarnation.borrow().is_some_and(|it| it != incarnation)
    }

    /// Records the disk that is registered in the metadata. Returns false if the existing
    /// connections lead to a different disk. They must then be closed, so that a new handshake can
    /// inform that process.
    fn register(&self, disk: Option<Incarnation>) -> bool {
        let is_known = self.registered.send_replace(disk) == disk;
        is_known || !disk.is_some_and(|it| self.is_other_than(it))
    }

    /// Waits until [`Self::is_other_than`] returns true.
    pub(super) async fn replaced(&self, incarnation: Incarnation) {
        let is_other = |it: &Option<Incarnation>| it.is_some_and(|it| it != incarnation);
        // Cannot fail: `self` holds the sender.
        let _ = self.incarnation.subscribe().wait_for(is_other).await;
    }

    fn has_trust(&self, trust: Trust) -> bool {
        *self.trust.borrow() == trust
    }

    /// Waits until the peer is no longer a member. A removed member keeps its links, so that it can
    /// learn of its removal.
    pub(super) async fn distrusted(&self) {
        // Cannot fail: `self` holds the sender.
        let _ = self.trust.subscribe().wait_for(|it| *it != Trust::Member).await;
    }

    /// Subscribes to the lane's instructions for the outgoing connections.
    pub(super) fn orders(&self) -> watch::Receiver<Connections> {
        self.orders.subscribe()
    }

    /// Waits until the peer's connections must be closed.
    pub(super) async fn retired(&self) {
        // Cannot fail: `self` holds the sender.
        let _ = self.retired.subscribe().wait_for(|retired| *retired).await;
    }

    pub(super) fn connection(&self, class: Class) -> &OutboundConnection {
        let [urgent, bulk, checkpoints] = &self.outbound;
        match class {
            Class::Urgent => urgent,
            Class::Bulk => bulk,
            Class::Checkpoints => checkpoints,
        }
    }
}

impl PeerConnections {
    pub(crate) fn new(
        identity: LocalIdentity,
        options: PeerOptions,
        peers: Vec<Peer>,
        inbox: &Arc<Inbox>,
        counted: &LiveMetrics,
    ) -> (Self, NewPeers) {
        let (new_peers, dialled) = mpsc::unbounded_channel();
        let inbox = Arc::clone(inbox);
        let counted = counted.clone();
        let all = Self {
            identity,
            options,
            inbox,
            clocks: Arc::default(),
            starter: None,
            lane_peers: Mutex::default(),
            counted,
            remotes: RwLock::default(),
            new_peers,
        };
        all.replace(peers);
        (all, dialled)
    }

    /// Replaces the set of peers. Those with unchanged URLs keep their connections.
    pub(crate) fn replace(&self, peers: Vec<Peer>) {
        *self.lane_peers.lock() = peers;
        self.relocate();
    }

    /// Closes all connections and dials the peers again.
    pub(crate) fn relink(&self) {
        for remote in self.remotes.read().values() {
            remote.retired.send_replace(true);
        }
        self.relocate();
    }

    /// Updates each peer's address, and redials the peers whose address has changed.
    pub(crate) fn relocate(&self) {
        let lane_peers = self.lane_peers.lock();
        let peers = self
            .starter
            .as_ref()
            .map_or_else(|| lane_peers.clone(), |it| it.machine().locate(&lane_peers));
        let mut remotes = self.remotes.write();
        let mut before = std::mem::take(&mut *remotes);
        for peer in peers {
            let is_same = before.get(&peer.id).is_some_and(|remote| {
                remote.urls.iter().map(Target::url).eq(&peer.urls)
                    && !*remote.retired.borrow()
                    && remote.register(peer.registered)
                    // An outsider was admitted with some member's certificate, and that member may
                    // have been removed since.
                    && peer.trust != Trust::Outsider
            });
            let trust = peer.trust;
            // A peer that has changed stays in `before`, and is retired below.
            let same = if is_same { before.remove(&peer.id) } else { None };
            let remote = same.unwrap_or_else(|| {
                let remote = Arc::new(RemoteNode::new(peer, &self.inbox, &self.counted));
                // Fails only during shutdown.
                let _ = self.new_peers.send(Arc::clone(&remote));
                remote
            });
            remote.trust.send_replace(trust);
            remotes.insert(remote.id, remote);
        }
        for remote in before.into_values() {
            remote.retired.send_replace(true);
            if !remotes.contains_key(&remote.id) {
                self.counted.forget(remote.id);
                self.clocks.forget(remote.id);
            }
        }
    }

    /// Returns the number of peers.
    pub(super) fn count(&self) -> usize {
        self.remotes.read().len()
    }

    /// Returns the peer with this ID.
    pub(super) fn get(&self, id: NodeId) -> Option<Arc<RemoteNode>> {
        self.remotes.read().get(&id).cloned()
    }

    /// Returns the peer with this ID, if it is a member.
    pub(super) fn member(&self, id: NodeId) -> Option<Arc<RemoteNode>> {
        self.get(id).filter(|remote| !remote.urls.is_empty() && remote.has_trust(Trust::Member))
    }

    /// Checks that the certificate is valid for node `id`. An unknown node is checked against the
    /// hosts of the current members, so that a removed member cannot return under a new ID.
    pub(super) fn admit(&self, id: NodeId, peer: Option<&tls::Peer>) -> Result<(), String> {
        let remotes = self.remotes.read();
        let known =
            remotes.get(&id).filter(|it| !it.urls.is_empty() && !it.has_trust(Trust::Outsider));
        let members = || remotes.values().filter(|it| it.has_trust(Trust::Member)).collect();
        let candidates = known.map_or_else(members, |remote| vec![remote]);
        let urls = candidates.into_iter().flat_map(|remote| &remote.urls);
        admission::check(peer, &self.options.tls, urls)
    }

    /// Returns the peer with this ID. An unknown node is added, up to a limit, because it may have
    /// joined while this node was down.
    pub(super) fn get_or_add_unknown(&self, id: NodeId) -> Option<Arc<RemoteNode>> {
        if let Some(remote) = self.get(id) {
            return Some(remote);
        }
        let mut remotes = self.remotes.write();
        let unknown = remotes.values().filter(|remote| remote.urls.is_empty()).count();
        (unknown < UNKNOWN_NODES_MAX).then(|| {
            let peer = Peer { trust: Trust::Unknown, ..Peer::new(id, String::new(), Vec::new()) };
            let remote = Arc::new(RemoteNode::new(peer, &self.inbox, &self.counted));
            Arc::clone(remotes.entry(id).or_insert(remote))
        })
    }

    /// Forwards the lane's instruction for the connections to a peer.
    pub(crate) fn connect(&self, peer: NodeId, connections: Connections) {
        if let Some(remote) = self.get(peer) {
            remote.orders.send_replace(connections);
        }
    }

    /// Sends a frame on the connection for its traffic class. The frame is dropped if that
    /// connection is closed or its queue is full.
    pub(crate) fn send(&self, execution: Execution, to: NodeId, class: Class, frame: Bytes) {
        if let Some(remote) = self.get(to) {
            remote.connection(class).send_queue.push(execution, frame);
        }
    }
}
