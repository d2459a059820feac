//! Queries a name server for SRV records (RFC 2782). The query is sent over UDP, and retried over
//! TCP if the response is truncated (RFC 7766).

use simple_dns::rdata::{OPT, RData};
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, TYPE};
use std::error::Error;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket};
use std::time::Duration;

/// The timeout for each UDP attempt and for each TCP operation.
const TIMEOUT: Duration = Duration::from_secs(2);
const UDP_ATTEMPTS: usize = 5;
/// The maximum UDP response size advertised in the query (RFC 6891). It fits in a single IPv6
/// packet.
const UDP_BYTES: u16 = 1232;

const ANOTHER_QUERY: &str = "the response does not match the query";

/// Returns each SRV target as `HOST:PORT`, or an empty list if the name does not exist.
pub(super) fn query(server: SocketAddr, name: &str) -> Result<Vec<String>, Box<dyn Error>> {
    let mut query = Packet::new_query(getrandom::u32()? as u16);
    query.set_flags(PacketFlag::RECURSION_DESIRED);
    query.questions.push(Question::new(
        Name::new(name)?,
        TYPE::SRV.into(),
        CLASS::IN.into(),
        false,
    ));
    *query.opt_mut() =
        Some(OPT { opt_codes: Vec::new(), udp_packet_size: UDP_BYTES, version: 0, flags: 0 });
    let request = query.build_bytes_vec()?;
    let mut bytes = over_udp(server, &request)?;
    if simple_dns::header_buffer::has_flags(&bytes, PacketFlag::TRUNCATION)? {
        bytes = over_tcp(server, &request)?;
    }
    let response = Packet::parse(&bytes)?;
    if response.id() != query.id() || !response.has_flags(PacketFlag::RESPONSE) {
        return Err(ANOTHER_QUERY.into());
    }
    if !matches!(response.rcode(), RCODE::NoError | RCODE::NameError) {
        return Err(format!(
            "the name server returned response code {}",
            u16::from(response.rcode())
        )
        .into());
    }
    let targets = response.answers.iter().filter_map(|record| match &record.rdata {
        RData::SRV(srv) => Some(format!("{}:{}", srv.target, srv.port).to_lowercase()),
        _ => None,
    });
    Ok(targets.collect())
}

fn over_udp(server: SocketAddr, request: &[u8]) -> std::io::Result<Vec<u8>> {
    let socket = match server {
        SocketAddr::V4(_) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?,
        SocketAddr::V6(_) => UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))?,
    };
    socket.connect(server)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    let mut response = vec![0; u16::MAX.into()];
    let mut attempt = || {
        socket.send(request)?;
        let length = socket.recv(&mut response)?;
        let has_same_id = response.get(..2) == request.get(..2);
        if has_same_id { Ok(length) } else { Err(std::io::Error::other(ANOTHER_QUERY)) }
    };
    let length = (1..UDP_ATTEMPTS).fold(attempt(), |outcome, _| outcome.or_else(|_| attempt()))?;
    response.truncate(length);
    Ok(response)
}

fn over_tcp(server: SocketAddr, request: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut socket = TcpStream::connect_timeout(&server, TIMEOUT)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    socket.write_all(&[&(request.len() as u16).to_be_bytes(), request].concat())?;
    let mut length = [0; 2];
    socket.read_exact(&mut length)?;
    let mut response = vec![0; u16::from_be_bytes(length).into()];
    socket.read_exact(&mut response)?;
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;
    use simple_dns::ResourceRecord;
    use simple_dns::rdata::SRV;
    use std::net::TcpListener;

    /// A node that saw only some of the records would bootstrap a separate cluster.
    #[test]
    fn a_truncated_response_is_requested_again_over_tcp() {
        let bind = || {
            let tcp = TcpListener::bind("127.0.0.1:0").ok()?;
            Some((UdpSocket::bind(tcp.local_addr().ok()?).ok()?, tcp))
        };
        let (udp, tcp) = (0..100).find_map(|_| bind()).unwrap();
        let address = tcp.local_addr().unwrap();
        std::thread::spawn(move || {
            let mut request = [0; 512];
            let (length, client) = udp.recv_from(&mut request).unwrap();
            let mut response = Packet::parse(&request[..length]).unwrap().into_reply();
            response.set_flags(PacketFlag::TRUNCATION);
            udp.send_to(&response.build_bytes_vec().unwrap(), client).unwrap();

            response.remove_flags(PacketFlag::TRUNCATION);
            let srv =
                SRV { priority: 0, weight: 0, port: 2380, target: Name::new("N1.org").unwrap() };
            let name = response.questions[0].qname.clone();
            response.answers.push(ResourceRecord::new(name, CLASS::IN, 60, RData::SRV(srv)));
            let bytes = response.build_bytes_vec().unwrap();
            let (mut socket, _) = tcp.accept().unwrap();
            socket.read_exact(&mut vec![0; 2 + length]).unwrap();
            socket.write_all(&[&(bytes.len() as u16).to_be_bytes(), &bytes[..]].concat()).unwrap();
        });
        assert_eq!(query(address, "_etcd-server._tcp.example.org").unwrap(), ["n1.org:2380"]);
    }
}
