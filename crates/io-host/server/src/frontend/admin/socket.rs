//! Accepts the callers of the administration socket, and leads each to the member that it asks for.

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

/// The callers that have sent no preamble yet, or use a tunnel. `doctor` has a few connections to each member.
const CALLERS_MAX: usize = 8 * base::limits::MEMBERS_MAX;

const PREAMBLE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
struct SocketService {
    tunnels: Arc<Tunnels>,
    /// As far as the configuration determines it.
    description: NodeDescription,
    callers: Semaphore,
}

/// Listens until the node closes. A node whose file system has no sockets runs without one.
pub(crate) fn serve_socket(config: &ServerConfig, listeners: &Listeners, tunnels: Arc<Tunnels>) {
    let (listener, file) = match admin_socket::bind(&config.data_dir) {
        Ok(bound) => bound,
        Err(why) => {
            return warn!(
                %why,
                "cannot create the administration socket in the data directory; use that of another member, or the user root"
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
        // Somebody may have changed the mode of the file, as Kubernetes does for `fsGroup`.
        let user = admin_socket::user_of(&socket)?;
        if user != 0 && user != geteuid().as_raw() {
            warn!(user, "refused another Unix user at the administration socket");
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
        // An emptied node may have yet to learn of users, so not knowing must not make a command an administrator.
        let level = dispatcher.gate.known_protection().unwrap_or(dispatcher.gate.access.level());
        let is_closed = level != Protection::Open;
        NodeDescription {
            needs_credentials: self.description.needs_credentials || has_users,
            is_closed: is_closed || has_users,
            is_only_way: is_moving || is_closed && !has_users,
            ..self.description.clone()
        }
    }

    /// All members may advertise `localhost`, which is then this one.
    async fn member_at(&self, address: &str) -> Option<NodeId> {
        let (_, mut members) = self.tunnels.probe.members().await.ok()?;
        // `NAME=URL` is the port of another keyspace, for which the socket cannot stand in.
        let is_wanted = |url: &String| !url.contains('=') && address_of(url) == address;
        members.retain(|it| it.client_urls.iter().any(is_wanted));
        members.iter().map(|it| it.id).min_by_key(|id| *id != self.me())
    }
}
