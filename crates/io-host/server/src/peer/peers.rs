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

/// How long the dialling side may take for its part of the handshake.
pub(super) const HELLO_TIMEOUT: Duration = Duration::from_secs(2);

/// How many unknown nodes may connect. All members may have joined while this node was down, and it needs the leader
/// among them.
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
    /// It judges the handshakes, and knows where peers have moved. Only tests of connections have none.
    pub(crate) starter: Option<Arc<Starter>>,
    /// The peers as the lane has named them.
    of_lane: Mutex<Vec<Peer>>,
    pub(super) counted: LiveMetrics,
    remotes: RwLock<FnvHashMap<NodeId, Arc<RemoteNode>>>,
    /// Peers still to be dialled; bounded by the number of peers.
    new_peers: mpsc::UnboundedSender<Arc<RemoteNode>>,
}

/// Yields each new peer once, to be dialled.
pub(crate) type NewPeers = mpsc::UnboundedReceiver<Arc<RemoteNode>>;

/// One other node.
#[derive(Debug)]
pub(crate) struct RemoteNode {
    pub(super) id: NodeId,
    pub(super) name: String,
    pub(super) urls: Vec<Target>,
    /// 1 while it cannot be dialled and its name cannot be resolved.
    pub(super) unresolved: Gauge,
    pub(super) link: Arc<LinkMonitor>,
    pub(super) outbound: [OutboundConnection; Class::COUNT],
    /// Bytes that came from it.
    pub(super) received: Counter,
    /// The lane's latest order for the connections.
    orders: watch::Sender<Connections>,
    /// The disk of the process that answers at its URLs, while this node is connected to it.
    pub(super) incarnation: watch::Sender<Option<Incarnation>>,
    /// Its disk according to the metadata.
    pub(super) registered: watch::Sender<Option<Incarnation>>,
    /// How far the lane believes it.
    trust: watch::Sender<Trust>,
    /// Set to close its connections when it is removed or its URLs change.
    retired: watch::Sender<bool>,
}

/// One of the connections that this node dials.
#[derive(Debug)]
pub(super) struct OutboundConnection {
    pub(super) send_queue: SendQueue,
    /// Notified when the peer is known to be up, to skip the back-off.
    pub(super) redial: Notify,
}

impl RemoteNode {
    fn new(peer: Peer, inbox: &Arc<Inbox>, counted: &LiveMetrics) -> Self {
        let link = Arc::new(LinkMonitor::new(peer.id, Arc::clone(inbox)));
        // An unknown node's id is untrusted and must not become a metric label.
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
        // A member that has not started has no name yet, and keeps its connections when it gets one.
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

    /// Whether a process with another disk than this one answers at its URLs. Only that process is the member.
    pub(super) fn is_other_than(&self, incarnation: Incarnation) -> bool {
        self.incarnation.borrow().is_some_and(|it| it != incarnation)
    }

    /// Records the disk that the metadata names, and returns whether the connections may stay. If another disk has
    /// answered them, a new handshake must tell it so.
    fn register(&self, disk: Option<Incarnation>) -> bool {
        let is_known = self.registered.send_replace(disk) == disk;
        is_known || !disk.is_some_and(|it| self.is_other_than(it))
    }

    /// Waits until [`Self::is_other_than`] holds.
    pub(super) async fn replaced(&self, incarnation: Incarnation) {
        let is_other = |it: &Option<Incarnation>| it.is_some_and(|it| it != incarnation);
        // Cannot fail: `self` holds the sender.
        let _ = self.incarnation.subscribe().wait_for(is_other).await;
    }

    fn has_trust(&self, trust: Trust) -> bool {
        *self.trust.borrow() == trust
    }

    /// Waits until it is not a member. A removed member keeps its links, over which it learns of its removal.
    pub(super) async fn distrusted(&self) {
        // Cannot fail: `self` holds the sender.
        let _ = self.trust.subscribe().wait_for(|it| *it != Trust::Member).await;
    }

    /// Subscribes to the lane's orders for the connections.
    pub(super) fn orders(&self) -> watch::Receiver<Connections> {
        self.orders.subscribe()
    }

    /// Waits until its connections are to end.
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
            of_lane: Mutex::default(),
            counted,
            remotes: RwLock::default(),
            new_peers,
        };
        all.replace(peers);
        (all, dialled)
    }

    /// Replaces the set of peers. Those with unchanged URLs keep their connections.
    pub(crate) fn replace(&self, peers: Vec<Peer>) {
        *self.of_lane.lock() = peers;
        self.relocate();
    }

    /// Closes all connections, and dials again.
    pub(crate) fn relink(&self) {
        for remote in self.remotes.read().values() {
            remote.retired.send_replace(true);
        }
        self.relocate();
    }

    /// Dials each peer where it is now.
    pub(crate) fn relocate(&self) {
        let of_lane = self.of_lane.lock();
        let peers = self
            .starter
            .as_ref()
            .map_or_else(|| of_lane.clone(), |it| it.machine().locate(&of_lane));
        let mut remotes = self.remotes.write();
        let mut before = std::mem::take(&mut *remotes);
        for peer in peers {
            let is_same = before.get(&peer.id).is_some_and(|remote| {
                remote.urls.iter().map(Target::url).eq(&peer.urls)
                    && !*remote.retired.borrow()
                    && remote.register(peer.registered)
                    // It was admitted with the certificate of some member, which may have been removed since.
                    && peer.trust != Trust::Outsider
            });
            let trust = peer.trust;
            // Any other stays behind, and is retired.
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

    /// The number of peers.
    pub(super) fn count(&self) -> usize {
        self.remotes.read().len()
    }

    /// The peer with this id.
    pub(super) fn get(&self, id: NodeId) -> Option<Arc<RemoteNode>> {
        self.remotes.read().get(&id).cloned()
    }

    /// The same, if it is a member.
    pub(super) fn member(&self, id: NodeId) -> Option<Arc<RemoteNode>> {
        self.get(id).filter(|remote| !remote.urls.is_empty() && remote.has_trust(Trust::Member))
    }

    /// Checks that the certificate is valid for node `id`. Any other node is checked against the hosts of the members, so
    /// that a removed member cannot come back under a new id.
    pub(super) fn admit(&self, id: NodeId, peer: Option<&tls::Peer>) -> Result<(), String> {
        let remotes = self.remotes.read();
        let known =
            remotes.get(&id).filter(|it| !it.urls.is_empty() && !it.has_trust(Trust::Outsider));
        let members = || remotes.values().filter(|it| it.has_trust(Trust::Member)).collect();
        let candidates = known.map_or_else(members, |remote| vec![remote]);
        let urls = candidates.into_iter().flat_map(|remote| &remote.urls);
        admission::check(peer, &self.options.tls, urls)
    }

    /// Returns the peer, or registers an unknown node, up to a limit: it may have joined while this node was
    /// down.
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

    /// Passes on the lane's order for the connections to a peer.
    pub(crate) fn connect(&self, peer: NodeId, connections: Connections) {
        if let Some(remote) = self.get(peer) {
            remote.orders.send_replace(connections);
        }
    }

    /// Hands a frame to the connection of its class; it is lost if that is not
    /// open or too much waits for it already.
    pub(crate) fn send(&self, execution: Execution, to: NodeId, class: Class, frame: Bytes) {
        if let Some(remote) = self.get(to) {
            remote.connection(class).send_queue.push(execution, frame);
        }
    }
}
