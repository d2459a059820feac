//! A minimal ZooKeeper client that sends one request at a time.

use super::{TIMEOUT, wait_until};
use md5::{Digest, Md5};
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

pub(crate) const CONNECTION_LOSS: i32 = -4;
pub(crate) const NO_NODE: i32 = -101;
pub(crate) const NO_AUTH: i32 = -102;
pub(crate) const LOGIN_REQUIRED: i32 = -124;
pub(crate) const PERSISTENT: i32 = 0;
pub(crate) const EPHEMERAL: i32 = 1;
pub(crate) const SEQUENTIAL: i32 = 2;

const SASL: i32 = 102;

/// Encodes bytes with a length prefix.
pub(crate) fn string(bytes: impl AsRef<[u8]>) -> Vec<u8> {
    [&(bytes.as_ref().len() as i32).to_be_bytes(), bytes.as_ref()].concat()
}

fn number(bytes: &[u8]) -> i64 {
    bytes.iter().fold(0, |sum, byte| sum << 8 | i64::from(*byte))
}

pub(crate) struct Client {
    socket: TcpStream,
    /// The session ID and password, encoded as in a connect request. The ID of an expired session
    /// is zero.
    pub(crate) session: Vec<u8>,
    /// The highest zxid that the client has seen.
    pub(crate) zxid: i64,
}

impl Client {
    /// Retries until the node accepts the client. If `session` is `None`, creates a new session.
    pub(crate) fn connect(port: u16, zxid: i64, session: Option<&[u8]>) -> Self {
        let mut client = None;
        wait_until("the node accepts a client", || {
            client = Self::try_connect(port, zxid, session, TIMEOUT * 5).ok();
            client.is_some()
        });
        client.unwrap()
    }

    /// Makes one connection attempt. `timeout` is used both as the session timeout and for each
    /// response.
    pub(crate) fn try_connect(
        port: u16,
        zxid: i64,
        session: Option<&[u8]>,
        timeout: Duration,
    ) -> io::Result<Self> {
        let new = [vec![0; 8], string([0; 16])].concat();
        let millis = (timeout.as_millis() as i32).to_be_bytes();
        let request = [&[0; 4], &zxid.to_be_bytes()[..], &millis, session.unwrap_or(&new)].concat();
        let mut socket = TcpStream::connect(("127.0.0.1", port))?;
        socket.set_read_timeout(Some(timeout.min(TIMEOUT)))?;
        let session = exchange(&mut socket, &request)?.split_off(8);
        Ok(Self { socket, session, zxid })
    }

    /// Sends a request, and returns the response body or the error code. The client is unusable
    /// after `CONNECTION_LOSS`.
    pub(crate) fn call(&mut self, opcode: i32, fields: &[&[u8]]) -> Result<Vec<u8>, i32> {
        let request = [&[0, 0, 0, 1], &opcode.to_be_bytes(), &fields.concat()[..]].concat();
        let mut reply = exchange(&mut self.socket, &request).map_err(|_| CONNECTION_LOSS)?;
        self.zxid = self.zxid.max(number(&reply[4..12]));
        match number(&reply[12..16]) as i32 {
            0 => Ok(reply.split_off(16)),
            error => Err(error),
        }
    }

    /// Sends a request, and waits until the response starts to arrive or the connection closes.
    /// Does not consume the response.
    pub(crate) fn call_without_reading(&mut self, opcode: i32, fields: &[u8]) {
        let request = [&[0, 0, 0, 1], &opcode.to_be_bytes(), fields].concat();
        self.socket.write_all(&string(request)).unwrap();
        self.socket.peek(&mut [0]).unwrap();
    }

    /// Sends a request up to `times` times, or until the server stops reading. Does not read any
    /// responses.
    pub(crate) fn send_repeatedly(&mut self, opcode: i32, fields: &[u8], times: usize) {
        let request = string([&[0, 0, 0, 1], &opcode.to_be_bytes(), fields].concat());
        self.socket.set_write_timeout(Some(std::time::Duration::from_secs(1))).unwrap();
        let _ = (0..times).try_for_each(|_| self.socket.write_all(&request));
    }

    /// Creates a znode and returns its path.
    pub(crate) fn create(&mut self, path: &str, data: &str, flags: i32) -> Result<String, i32> {
        let acl = [vec![0, 0, 0, 1, 0, 0, 0, 31], string("world"), string("anyone")].concat();
        let mut reply =
            self.call(1, &[&string(path), &string(data), &acl, &flags.to_be_bytes()])?;
        Ok(String::from_utf8(reply.split_off(4)).unwrap())
    }

    /// Sets the data of a znode, creating the znode if necessary.
    pub(crate) fn set(&mut self, path: &str, data: &str) -> Result<(), i32> {
        match self.call(5, &[&string(path), &string(data), &[0xff; 4]]) {
            Err(NO_NODE) => self.create(path, data, PERSISTENT).map(drop),
            result => result.map(drop),
        }
    }

    /// Returns the length-prefixed data of a znode, followed by its `Stat`.
    pub(crate) fn get(&mut self, path: &str) -> Result<Vec<u8>, i32> {
        self.call(4, &[&string(path), &[0]])
    }

    /// Returns the data of a znode as text.
    pub(crate) fn text(&mut self, path: &str) -> Result<String, i32> {
        let reply = self.get(path)?;
        Ok(String::from_utf8(reply[4..][..number(&reply[..4]) as usize].to_vec()).unwrap())
    }

    /// Sets a watch on a path, whether or not the znode exists.
    pub(crate) fn watch(&mut self, path: &str) -> Result<(), i32> {
        match self.call(3, &[&string(path), &[1]]) {
            Ok(_) | Err(NO_NODE) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Waits for a watch event, and returns its path.
    pub(crate) fn event(&mut self) -> String {
        let event = read_frame(&mut self.socket).unwrap();
        String::from_utf8(event[28..].to_vec()).unwrap()
    }

    pub(crate) fn stat(&mut self, path: &str) -> [i64; 11] {
        let reply = self.call(3, &[&string(path), &[0]]).unwrap();
        let mut rest = &reply[..];
        [8, 8, 8, 8, 4, 4, 4, 8, 4, 4, 8].map(|bytes| number(rest.split_off(..bytes).unwrap()))
    }

    /// Ends the session.
    pub(crate) fn close(mut self) -> Result<(), i32> {
        self.call(-11, &[]).map(drop)
    }
}

/// Sends a request and returns its reply. Watch events, whose xid is -1, are skipped.
fn exchange(socket: &mut TcpStream, request: &[u8]) -> io::Result<Vec<u8>> {
    socket.write_all(&string(request))?;
    loop {
        let reply = read_frame(socket)?;
        if !reply.starts_with(&[0xff; 4]) {
            return Ok(reply);
        }
    }
}

fn read_frame(socket: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    socket.read_exact(&mut length)?;
    let mut frame = vec![0; number(&length) as usize];
    socket.read_exact(&mut frame)?;
    Ok(frame)
}

/// Sends a four-letter word and returns the response.
pub(crate) fn word(port: u16, word: &str) -> io::Result<String> {
    let mut socket = TcpStream::connect(("127.0.0.1", port))?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    socket.write_all(word.as_bytes())?;
    io::read_to_string(socket)
}

/// Starts a DIGEST-MD5 login and returns the nonce.
pub(crate) fn challenge(client: &mut Client) -> String {
    let token = client.call(SASL, &[&string("")]).unwrap().split_off(4);
    let token = String::from_utf8(token).unwrap();
    token.split("nonce=\"").nth(1).unwrap().split('"').next().unwrap().into()
}

pub(crate) fn respond(
    client: &mut Client,
    nonce: &str,
    user: &str,
    password: &str,
) -> Result<Vec<u8>, i32> {
    let secret = Md5::digest(format!("{user}::{password}"));
    let hex = |input: &[u8]| format!("{:032x}", u128::from_be_bytes(Md5::digest(input).into()));
    let first = hex(&[&secret[..], format!(":{nonce}:c").as_bytes()].concat());
    let second = hex(b"AUTHENTICATE:u");
    let proof = hex(format!("{first}:{nonce}:00000001:c:auth:{second}").as_bytes());
    let token = format!(
        "username={user},nonce=\"{nonce}\",nc=00000001,cnonce=c,digest-uri=u,response={proof}"
    );
    client.call(SASL, &[&string(token)])
}

pub(crate) fn log_in(mut client: Client, user: &str, password: &str) -> Result<Client, i32> {
    let nonce = challenge(&mut client);
    respond(&mut client, &nonce, user, password).map(|_| client)
}
