//! Performs a TLS handshake in memory, to check whether two configurations would accept each other
//! without using the network.

use crate::certificate::server_name;
use crate::connection::security::Security;
use crate::connection::stream::Peer;
use crate::error::explain;
use rustls::{ClientConnection, Connection, ServerConnection};

/// The maximum number of round trips. A TLS 1.2 handshake, or a retry with another key share, takes
/// two, and the third is a safety margin.
const ROUND_TRIPS: usize = 3;

/// The certificates that were accepted in a successful handshake.
#[derive(Debug)]
pub struct Rehearsed {
    /// The server's certificate.
    pub server: Option<Peer>,
    /// The client's certificate, if the server requested one.
    pub client: Option<Peer>,
}

/// The side that would be rejected in a handshake, and the reason.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Rejected {
    /// The client rejects the server.
    Server(String),
    /// The server rejects the client.
    Client(String),
}

/// Performs a handshake between the client `dials` and the server `accepts`, as if the server were
/// at `host`. Does not open a socket.
pub fn rehearse(dials: &Security, accepts: &Security, host: &str) -> Result<Rehearsed, Rejected> {
    let name = server_name(host)
        .ok_or_else(|| Rejected::Server("the host is not a valid DNS name or IP address".into()))?;
    let client = dials.loaded.borrow().dials.clone();
    let server = accepts.loaded.borrow().accepts.clone();
    let (Some(client), Some(server)) = (client, server) else {
        return Err(Rejected::Server("no server certificate is configured".into()));
    };
    let client = ClientConnection::new(client, name);
    let mut client = Connection::from(client.map_err(|why| Rejected::Client(explain(&why)))?);
    let server = ServerConnection::new(server);
    let mut server = Connection::from(server.map_err(|why| Rejected::Server(explain(&why)))?);
    for _ in 0..ROUND_TRIPS {
        transfer(&mut client, &mut server).map_err(Rejected::Client)?;
        transfer(&mut server, &mut client).map_err(Rejected::Server)?;
    }
    let peer = |connection: &Connection, verifier: &Security| {
        Peer::of(connection, verifier.loaded.subscribe())
    };
    match client.is_handshaking() || server.is_handshaking() {
        true => Err(Rejected::Server("the handshake did not complete".into())),
        false => Ok(Rehearsed { server: peer(&client, dials), client: peer(&server, accepts) }),
    }
}

/// Delivers all pending TLS records from `from` to `to`. Returns an error if `to` rejects them.
fn transfer(from: &mut Connection, to: &mut Connection) -> Result<(), String> {
    let mut bytes = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut bytes).map_err(|why| why.to_string())?;
    }
    let mut rest = bytes.as_slice();
    while !rest.is_empty() && to.read_tls(&mut rest).map_err(|why| why.to_string())? > 0 {
        to.process_new_packets().map_err(|why| explain(&why))?;
    }
    Ok(())
}
