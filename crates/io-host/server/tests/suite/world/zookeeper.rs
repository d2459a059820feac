//! A low-level ZooKeeper client that sends arbitrary requests.

use super::LONG;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};

pub(crate) const CREATE: i32 = 1;
pub(crate) const GET_DATA: i32 = 4;
pub(crate) const AUTH: i32 = 100;
pub(crate) const NO_AUTH: i32 = -102;

pub(crate) fn string(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as i32).to_be_bytes(), bytes].concat()
}

pub(crate) fn int(value: i32) -> Vec<u8> {
    value.to_be_bytes().into()
}

/// Returns the body of a `create` whose ACL grants all permissions to one identity.
pub(crate) fn create_with(path: &str, data: &[u8], identity: [&str; 2], flags: i32) -> Vec<u8> {
    let [path, scheme, id] = [path, identity[0], identity[1]].map(|it| string(it.as_bytes()));
    [path, string(data), int(1), int(31), scheme, id, int(flags)].concat()
}

pub(crate) fn create(path: &str, data: &[u8]) -> Vec<u8> {
    create_with(path, data, ["world", "anyone"], 0)
}

pub(crate) fn get(path: &str, watch: bool) -> Vec<u8> {
    [string(path.as_bytes()), vec![watch.into()]].concat()
}

pub(crate) fn digest(login: &str) -> Vec<u8> {
    [int(0), string(b"digest"), string(login.as_bytes())].concat()
}

/// Returns the body of a `setWatches` that watches for the creation of these znodes.
pub(crate) fn exist_watches(paths: &[String]) -> Vec<u8> {
    let all = paths.iter().flat_map(|it| string(it.as_bytes())).collect();
    [vec![0; 8], int(0), int(paths.len() as i32), all, int(0)].concat()
}

/// The fields of a connect request or response. The default value requests a new session.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct Session {
    pub(crate) id: i64,
    pub(crate) password: [u8; 16],
    pub(crate) is_read_only: bool,
}

impl Session {
    /// Returns the connect request frame of a client that has seen this zxid.
    pub(crate) fn request(&self, seen: i64) -> Vec<u8> {
        let [seen, id] = [seen, self.id].map(|it| it.to_be_bytes().into());
        let read_only = vec![self.is_read_only.into()];
        string(&[int(0), seen, int(1), id, string(&self.password), read_only].concat())
    }
}

pub(crate) struct Client<S = TcpStream>(pub(crate) S);

impl Client {
    pub(crate) fn open(address: SocketAddr, first: &[u8]) -> Self {
        let mut socket = TcpStream::connect(address).unwrap();
        socket.set_read_timeout(Some(LONG)).unwrap();
        socket.set_nodelay(true).unwrap();
        socket.write_all(first).unwrap();
        Self(socket)
    }

    pub(crate) fn connect(address: SocketAddr) -> Self {
        let mut client = Self::open(address, &Session::default().request(0));
        assert_ne!(client.session().unwrap().id, 0);
        client
    }
}

impl<S: Read + Write> Client<S> {
    pub(crate) fn frame(&mut self) -> io::Result<Vec<u8>> {
        let mut length = [0; 4];
        self.0.read_exact(&mut length)?;
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        self.0.read_exact(&mut frame).map(|()| frame)
    }

    /// Reads the response to the connect request.
    pub(crate) fn session(&mut self) -> io::Result<Session> {
        self.frame().map(|frame| Session {
            id: i64::from_be_bytes(frame[8..16].try_into().unwrap()),
            password: frame[20..36].try_into().unwrap(),
            is_read_only: frame[36] == 1,
        })
    }

    pub(crate) fn send(&mut self, xid: i32, opcode: i32, body: &[u8]) {
        self.0.write_all(&string(&[&int(xid), &int(opcode), body].concat())).unwrap();
    }

    /// Reads a response, and returns its xid, error code and body.
    pub(crate) fn reply(&mut self) -> (i32, i32, Vec<u8>) {
        let frame = self.frame().unwrap();
        let int_at = |at: usize| i32::from_be_bytes(frame[at..at + 4].try_into().unwrap());
        (int_at(0), int_at(12), frame[16..].into())
    }

    /// Reads the next frame, which must be a watch event, and returns its path.
    pub(crate) fn event(&mut self) -> String {
        let (xid, _, body) = self.reply();
        assert_eq!(xid, -1);
        String::from_utf8_lossy(&body[12..]).into()
    }

    pub(crate) fn error_of(&mut self, opcode: i32, body: &[u8]) -> i32 {
        self.send(1, opcode, body);
        let (xid, error, _) = self.reply();
        assert_eq!(xid, 1);
        error
    }

    /// Reads until the server closes the connection.
    pub(crate) fn rest(mut self) -> String {
        let mut rest = Vec::new();
        if let Err(why) = self.0.read_to_end(&mut rest) {
            assert_eq!(why.kind(), io::ErrorKind::ConnectionReset);
        }
        String::from_utf8_lossy(&rest).into()
    }
}
