//! ZooKeeper's protocol over real sockets.

use crate::world::LONG;
use server::config::{Listen, ZooKeeperConfig, ZooKeeperSettings};
use server::{Listeners, Server, ServerConfig};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;

const NO_AUTH: i32 = -102;

/// A cluster of one node, and its port for ZooKeeper's clients.
fn start(name: &str, root_password: Option<&str>) -> (Server, SocketAddr) {
    let home = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("zookeeper").join(name);
    let _ = std::fs::remove_dir_all(&home);
    std::fs::create_dir_all(&home).unwrap();
    std::fs::write(home.join("password"), root_password.unwrap_or_default()).unwrap();
    let listen: Vec<Listen> = vec![SocketAddr::from(([127, 0, 0, 1], 0)).into()];
    // These clients send no pings.
    let (session_timeout_min, session_timeout_max) = (10 * LONG, 10 * LONG);
    let settings =
        ZooKeeperSettings { session_timeout_min, session_timeout_max, ..Default::default() };
    let config = ServerConfig {
        zookeeper: ZooKeeperConfig { listen, settings, ..ZooKeeperConfig::default() },
        initial_cluster: vec![(name.into(), vec!["http://127.0.0.1:1".into()])],
        root_password: root_password.map(|_| home.join("password")),
        password_cost: 4,
        segment_bytes: 4 << 20,
        ..ServerConfig::new(name, home.join("data"))
    };
    let listeners = Listeners::bind(&config).unwrap();
    let address = listeners.zookeeper_addresses()[0].address.tcp().unwrap();
    let server = Server::start_on(&config, listeners).unwrap();
    assert!(tokio::runtime::Runtime::new().unwrap().block_on(server.ready()));
    (server, address)
}

fn string(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as i32).to_be_bytes(), bytes].concat()
}

fn int(value: i32) -> Vec<u8> {
    value.to_be_bytes().into()
}

fn create(path: &str, data: &[u8]) -> Vec<u8> {
    [
        string(path.as_bytes()),
        string(data),
        int(1),
        int(31),
        string(b"world"),
        string(b"anyone"),
        int(0),
    ]
    .concat()
}

fn get(path: &str, watch: bool) -> Vec<u8> {
    [string(path.as_bytes()), vec![watch.into()]].concat()
}

struct Client(TcpStream);

impl Client {
    fn open(address: SocketAddr, first: &[u8]) -> Self {
        let mut socket = TcpStream::connect(address).unwrap();
        socket.set_read_timeout(Some(LONG)).unwrap();
        socket.write_all(first).unwrap();
        Self(socket)
    }

    fn connect(address: SocketAddr) -> Self {
        let request = [vec![0; 12], int(1), vec![0; 8], string(&[0; 16])].concat();
        let mut client = Self::open(address, &string(&request));
        assert_eq!(client.frame().len(), 36);
        client
    }

    fn frame(&mut self) -> Vec<u8> {
        let mut length = [0; 4];
        self.0.read_exact(&mut length).unwrap();
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        self.0.read_exact(&mut frame).unwrap();
        frame
    }

    fn send(&mut self, xid: i32, opcode: i32, body: &[u8]) {
        self.0.write_all(&string(&[&int(xid), &int(opcode), body].concat())).unwrap();
    }

    /// The xid, the error and the body.
    fn reply(&mut self) -> (i32, i32, Vec<u8>) {
        let frame = self.frame();
        let int_at = |at: usize| i32::from_be_bytes(frame[at..at + 4].try_into().unwrap());
        (int_at(0), int_at(12), frame[16..].into())
    }

    fn error_of(&mut self, opcode: i32, body: &[u8]) -> i32 {
        self.send(1, opcode, body);
        self.reply().1
    }

    /// What comes until the server closes the connection.
    fn rest(mut self) -> String {
        let mut rest = Vec::new();
        if let Err(why) = self.0.read_to_end(&mut rest) {
            assert_eq!(why.kind(), std::io::ErrorKind::ConnectionReset);
        }
        String::from_utf8_lossy(&rest).into()
    }
}

#[test]
fn a_long_pipeline_is_answered_in_order_beside_clients_that_misbehave() {
    let (_server, address) = start("pipeline", None);
    let (mut client, mut deaf) = (Client::connect(address), Client::connect(address));
    assert_eq!(client.error_of(1, &create("/large", &[7; 1_000_000])), 0);
    (0..100).for_each(|xid| deaf.send(xid, 4, &get("/large", false)));
    for first in [
        int(-5),
        int(i32::MAX),
        int(100_000),
        string(b"short"),
        string(&[int(1), int(4), get("/", false)].concat()),
    ] {
        assert_eq!(Client::open(address, &first).rest(), "");
    }
    let mut writer = Client(client.0.try_clone().unwrap());
    let writing = std::thread::spawn(move || {
        for number in 0..1500 {
            writer.send(2 * number, 1, &create(&format!("/{number}"), b"x"));
            writer.send(2 * number + 1, 4, &get(&format!("/{}", number / 2), false));
        }
    });
    for expected in 0..3000 {
        let (xid, error, _) = client.reply();
        assert_eq!((xid, error), (expected, 0));
    }
    writing.join().unwrap();
    (0..100).for_each(|xid| assert_eq!(deaf.reply().0, xid));
    assert!(Client::open(address, b"srvr\n").rest().contains("Mode: leader\nNode count: 1505\n"));
    assert!(Client::open(address, b"dump").rest().contains("not in the whitelist"));
    assert_eq!(client.error_of(999, &[]), -6);
    assert_eq!(client.rest(), "");
}

#[test]
fn with_users_enabled_a_session_can_do_nothing_until_it_has_logged_in() {
    let (_server, address) = start("users", Some("pw"));
    let mut client = Client::connect(address);
    for (login, expected) in [("root:wrong", NO_AUTH), ("root:pw", 0)] {
        assert_eq!(client.error_of(4, &get("/", true)), NO_AUTH);
        assert_eq!(
            client.error_of(100, &[int(0), string(b"digest"), string(login.as_bytes())].concat()),
            0
        );
        assert_eq!(client.error_of(1, &create("/a", b"")), expected);
    }
}
