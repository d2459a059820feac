//! Accepts connections on the admin socket, and routes each one to the member that it requests.

use crate::peer::tunnel::{AdminConnection, Tunnels};
use crate::transport::admin_socket::{
    self, NodeDescription, PREAMBLE_START, Preamble, receive, send,
};
use crate::transport::listen::{self, Listeners};
use base::{KeyspaceId, NodeId};
use config::ServerConfig;
use diagnosis::address::address_of;
use ingress::task;
use metadata::protection::Protection;
use rustix::process::geteuid;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::copy_bidirectional;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tracing::warn;

/// Maximum number of connections that are waiting for a preamble or using a tunnel. `doctor` opens
/// a few connections per member.
const CALLERS_MAX: usize = 8 * base::limits::MEMBERS_MAX;

const PREAMBLE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
struct SocketService {
    tunnels: Arc<Tunnels>,
    /// The part of the node description that comes from the configuration.
    description: NodeDescription,
    callers: Semaphore,
}

/// Serves the admin socket until the node shuts down. If the file system does not support Unix
/// sockets, the node runs without one.
pub(crate) fn serve_socket(config: &ServerConfig, listeners: &Listeners, tunnels: Arc<Tunnels>) {
    let (listener, file) = match admin_socket::bind(&config.data_dir) {
        Ok(bound) => bound,
        Err(why) => {
            return warn!(
                %why,
                "failed to create the administration socket in the data directory; use another member's \
                 socket, or authenticate as root"
            );
        }
    };
    let mut description = NodeDescription { inode: file.inode, ..NodeDescription::default() };
    for listen in listeners.client_addresses() {
        if listen.keyspace == KeyspaceId::DEFAULT {
            description.listeners.extend(listen.address.tcp());
            description.needs_credentials |= listen.secure;
        }
    }
    let closing = tunnels.probe.dispatcher.closing();
    let callers = Semaphore::new(CALLERS_MAX);
    let service = Arc::new(SocketService { tunnels, description, callers });
    let accepting =
        listen::accept(listener, |socket, from| async move { service.serve(socket, from).await });
    task::spawn(async move {
        tokio::select! {
            () = accepting => {}
            () = closing => drop(file),
        }
    });
}

impl SocketService {
    async fn serve(&self, mut socket: TcpStream, from: SocketAddr) -> io::Result<()> {
        // Do not rely on the file mode, which may have been changed. Kubernetes does that for
        // `fsGroup`.
        let user = admin_socket::user_of(&socket)?;
        if user != 0 && user != geteuid().as_raw() {
            warn!(user, "rejected another Unix user on the administration socket");
            return Ok(());
        }
        let _caller = self.callers.try_acquire().map_err(io::Error::other)?;
        let mut first = [0];
        timeout(PREAMBLE_TIMEOUT, socket.peek(&mut first)).await??;
        if first == [PREAMBLE_START] {
            let member = match timeout(PREAMBLE_TIMEOUT, receive(&mut socket)).await?? {
                Preamble::Describe => return send(&mut socket, &self.describe()).await,
                Preamble::Member(id) => Some(NodeId(id)),
                Preamble::Address(address) => self.member_at(&address).await,
            };
            let Some(member) = member else { return send(&mut socket, &false).await };
            if member != self.me() {
                let tunnel = self.tunnels.open(member).await;
                send(&mut socket, &tunnel.is_some()).await?;
                let Some(mut tunnel) = tunnel else { return Ok(()) };
                return copy_bidirectional(&mut socket, &mut tunnel).await.map(drop);
            }
            send(&mut socket, &true).await?;
        }
        self.tunnels.hand_over(AdminConnection { socket, from })
    }

    fn me(&self) -> NodeId {
        self.tunnels.probe.dispatcher.header().member_id
    }

    fn describe(&self) -> NodeDescription {
        let dispatcher = &self.tunnels.probe.dispatcher;
        let has_users = dispatcher.gate.requires_users();
        let is_moving = dispatcher.node_view().starter.machine().unrecorded_urls().is_some();
        // A wiped node may not have learned about the users yet. An unknown level must not cause a
        // command to run as an administrator, so fall back to the configured level.
        let level = dispatcher.gate.known_protection().unwrap_or(dispatcher.gate.access.level());
        let is_closed = level != Protection::Open;
        NodeDescription {
            needs_credentials: self.description.needs_credentials || has_users,
            is_closed: is_closed || has_users,
            is_only_way: is_moving || is_closed && !has_users,
            ..self.description.clone()
        }
    }

    /// Finds the member with this client address. Prefers this node, since all members may
    /// advertise `localhost`.
    async fn member_at(&self, address: &str) -> Option<NodeId> {
        let (_, mut members) = self.tunnels.probe.members().await.ok()?;
        // Skip `NAME=URL` entries. They are the ports of other keyspaces, which the socket cannot
        // substitute for.
        let is_wanted = |url: &String| !url.contains('=') && address_of(url) == address;
        members.retain(|it| it.client_urls.iter().any(is_wanted));
        members.iter().map(|it| it.id).min_by_key(|id| *id != self.me())
    }
}
