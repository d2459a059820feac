//! Performs a handshake in memory, to find out from the files alone whether two sides would accept each other.

use crate::certificate::server_name;
use crate::connection::security::Security;
use crate::connection::stream::Peer;
use crate::error::explain;
use rustls::{ClientConnection, Connection, ServerConnection};

/// A handshake of TLS 1.2, or one that is retried with another key share, has two round trips. One more is spare.
const ROUND_TRIPS: usize = 3;

/// The certificates that the two sides have accepted.
#[derive(Debug)]
pub struct Rehearsed {
    /// That of the side that accepts.
    pub server: Option<Peer>,
    /// That of the side that dials, if it was asked for one.
    pub client: Option<Peer>,
}

/// Which side would end the handshake, and why.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Refused {
    /// The side that dials refuses the other.
    Server(String),
    /// The side that accepts refuses the other.
    Client(String),
}

/// Lets `dials` connect to `accepts` as if that were at `host`. Opens no socket.
pub fn rehearse(dials: &Security, accepts: &Security, host: &str) -> Result<Rehearsed, Refused> {
    let name = server_name(host)
        .ok_or_else(|| Refused::Server("its host is no name and no address".into()))?;
    let client = dials.loaded.borrow().dials.clone();
    let server = accepts.loaded.borrow().accepts.clone();
    let (Some(client), Some(server)) = (client, server) else {
        return Err(Refused::Server("it has no certificate to accept with".into()));
    };
    let client = ClientConnection::new(client, name);
    let mut client = Connection::from(client.map_err(|why| Refused::Client(explain(&why)))?);
    let server = ServerConnection::new(server);
    let mut server = Connection::from(server.map_err(|why| Refused::Server(explain(&why)))?);
    for _ in 0..ROUND_TRIPS {
        transfer(&mut client, &mut server).map_err(Refused::Client)?;
        transfer(&mut server, &mut client).map_err(Refused::Server)?;
    }
    let peer = |connection: &Connection, verifier: &Security| {
        Peer::of(connection, verifier.loaded.subscribe())
    };
    match client.is_handshaking() || server.is_handshaking() {
        true => Err(Refused::Server("the handshake does not end".into())),
        false => Ok(Rehearsed { server: peer(&client, dials), client: peer(&server, accepts) }),
    }
}

/// Passes all that one side has to send to the other, and returns the error of that one.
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
