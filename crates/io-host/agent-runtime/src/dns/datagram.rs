//! A UDP socket that sends each response from the address that the query was sent to.
//!
//! For a socket bound to `0.0.0.0` or `::`, the kernel would pick the source address from the
//! routing table, and clients drop responses from an unexpected address. Each datagram therefore
//! carries its local address. See `IP_PKTINFO` in `ip(7)`, and RFC 3542, section 6.

use nix::libc::{in_pktinfo, in6_pktinfo};
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt,
    sockopt,
};
use std::io::{self, IoSlice, IoSliceMut};
use std::net::{Ipv6Addr, SocketAddr};
use std::os::fd::AsRawFd;
use tokio::io::Interest;
use tokio::net::UdpSocket;
use tracing::warn;

pub(super) struct DatagramSocket(UdpSocket);

/// A received datagram.
pub(super) struct Received {
    pub(super) bytes: Vec<u8>,
    pub(super) from: SocketAddr,
    to: Option<LocalAddress>,
}

/// The source address for a response. An IPv6 socket represents IPv4 addresses in their mapped
/// form.
enum LocalAddress {
    V4(in_pktinfo),
    V6(in6_pktinfo),
}

impl LocalAddress {
    /// Extracts the local address from a control message. The interface is left to the routing
    /// table, except for link-local addresses, which require one.
    fn of(message: ControlMessageOwned) -> Option<Self> {
        match message {
            ControlMessageOwned::Ipv4PacketInfo(info) => {
                Some(Self::V4(in_pktinfo { ipi_ifindex: 0, ipi_spec_dst: info.ipi_addr, ..info }))
            }
            ControlMessageOwned::Ipv6PacketInfo(mut info) => {
                if !Ipv6Addr::from(info.ipi6_addr.s6_addr).is_unicast_link_local() {
                    info.ipi6_ifindex = 0;
                }
                Some(Self::V6(info))
            }
            _ => None,
        }
    }
}

impl DatagramSocket {
    pub(super) fn new(socket: UdpSocket) -> Self {
        let outcome = match socket.local_addr() {
            Ok(SocketAddr::V6(_)) => setsockopt(&socket, sockopt::Ipv6RecvPacketInfo, &true),
            _ => setsockopt(&socket, sockopt::Ipv4PacketInfo, &true),
        };
        if let Err(why) = outcome {
            warn!(%why, "failed to enable packet info; DNS responses may be sent from the wrong address \
                 unless the listener is bound to a specific address");
        }
        Self(socket)
    }

    /// Receives a datagram, truncated to the size of `buffer`. This method is cancel safe.
    pub(super) async fn receive(&self, buffer: &mut [u8]) -> io::Result<Received> {
        self.0.async_io(Interest::READABLE, || self.try_receive(buffer)).await
    }

    fn try_receive(&self, buffer: &mut [u8]) -> io::Result<Received> {
        let mut control = nix::cmsg_space!(in6_pktinfo);
        let mut slices = [IoSliceMut::new(buffer)];
        let message =
            recvmsg(self.0.as_raw_fd(), &mut slices, Some(&mut control), MsgFlags::empty())?;
        Ok(Received {
            bytes: message.iovs().next().unwrap_or_default().to_vec(),
            from: message.address.and_then(socket_address).ok_or(io::ErrorKind::InvalidData)?,
            to: message.cmsgs()?.find_map(LocalAddress::of),
        })
    }

    pub(super) async fn respond(&self, query: &Received, response: &[u8]) -> io::Result<()> {
        let send = || {
            let source = query.to.as_ref().map(|it| match it {
                LocalAddress::V4(info) => ControlMessage::Ipv4PacketInfo(info),
                LocalAddress::V6(info) => ControlMessage::Ipv6PacketInfo(info),
            });
            let slices = [IoSlice::new(response)];
            let to = SockaddrStorage::from(query.from);
            sendmsg(self.0.as_raw_fd(), &slices, source.as_slice(), MsgFlags::empty(), Some(&to))?;
            Ok(())
        };
        self.0.async_io(Interest::WRITABLE, send).await
    }
}

fn socket_address(address: SockaddrStorage) -> Option<SocketAddr> {
    match address.as_sockaddr_in() {
        Some(address) => Some((*address).into()),
        None => Some((*address.as_sockaddr_in6()?).into()),
    }
}
