//! Sends DNS queries over UDP for the services created by `http::register`.

use super::call::{Call, Response, Transport, bytes_at, digits, next_serial, patch};
use std::net::UdpSocket;
use std::sync::Arc;
use std::time::Duration;
use xtask::Result;

/// A DNS header for one question and one additional record (RFC 1035, section 4.1.1).
const HEADER: &[u8] = &[0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 1];
/// A question for the A records of `s00000000.service.consul`.
const QUESTION: &[u8] = b"\x09s00000000\x07service\x06consul\0\0\x01\0\x01";
/// An EDNS record that allows responses of up to 4,096 bytes (RFC 6891). Without it, Consul only
/// returns three answers.
const EDNS: &[u8] = &[0, 0, 41, 0x10, 0, 0, 0, 0, 0, 0, 0];
/// A mask for the truncation flag and the response code.
const FAILURE_FLAGS: u16 = 0x020f;

/// Builds a query for the addresses of a service. The response must contain all `instances`.
pub(crate) fn addresses(instances: usize) -> Call {
    let template = [HEADER, QUESTION, EDNS].concat();
    let encode = move |service, out: &mut Vec<u8>| {
        let start = out.len();
        out.extend_from_slice(&template);
        patch(out, start, &(next_serial() as u16).to_be_bytes());
        patch(out, start + HEADER.len() + 2, &digits(service));
    };
    Call { transport: Transport::Udp, encode: Arc::new(encode), parse, size_min: instances }
}

/// Sends a single query and returns the number of addresses for the given service number.
pub(crate) fn count(server: &str, service: u64) -> Result<usize> {
    let socket = UdpSocket::bind("0.0.0.0:0")?;
    socket.set_read_timeout(Some(Duration::from_secs(1)))?;
    let mut query = Vec::new();
    (addresses(0).encode)(service, &mut query);
    socket.send_to(&query, server)?;
    let mut datagram = [0; 4096];
    socket.recv(&mut datagram)?;
    Ok(parse(&datagram)?.map_or(0, |it| it.size))
}

fn parse(datagram: &[u8]) -> Result<Option<Response>> {
    let field =
        |at| bytes_at(datagram, at).map(u16::from_be_bytes).ok_or("DNS response is too short");
    let flags = field(2)?;
    let answers = field(6)?;
    if flags & FAILURE_FLAGS != 0 {
        return Err(format!("DNS query failed with flags {flags:#06x}").into());
    }
    Ok(Some(Response { len: datagram.len(), size: answers.into(), index: 0 }))
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn errors_and_truncated_responses_do_not_count() {
        let answers = |flags: [u8; 2]| {
            let datagram = [0, 1, flags[0], flags[1], 0, 1, 0, 10, 0, 0, 0, 0];
            parse(&datagram).ok().flatten().map(|it| it.size)
        };
        assert_eq!([[0x84, 0], [0x86, 0], [0x84, 3]].map(answers), [Some(10), None, None]);
    }
}
