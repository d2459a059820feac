//! Tests who may use the ZooKeeper client port, and what a node without a leader allows.

use crate::world::zookeeper::{
    AUTH, CREATE, Client, GET_DATA, NO_AUTH, Session, create, create_with, digest, get,
};
use crate::world::{LONG, Node, World};
use crate::zookeeper::{listener, start_with};
use server::{Listeners, Server};
use std::fs;
use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};
use tls::issue::{Authority, Days, Purpose};
use tls::{Files, KeyPair, Options, Role, Rules, Security};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::runtime::Runtime;

/// Restarts a node with a new ZooKeeper client port.
pub(crate) fn restart(node: &mut Node) -> SocketAddr {
    node.stop();
    node.config.zookeeper = listener();
    node.config.zookeeper.settings.has_read_only_mode = true;
    let listeners = Listeners::bind(&node.config).unwrap();
    let address = listeners.zookeeper_addresses()[0].address.tcp().unwrap();
    node.server = Some(Server::start_on(&node.config, listeners).unwrap());
    address
}

/// Retries until an attempt succeeds, as a client library does.
fn retry<T>(mut attempt: impl FnMut() -> Option<T>) -> T {
    let end = Instant::now() + LONG;
    loop {
        if let Some(done) = attempt() {
            return done;
        }
        assert!(Instant::now() < end, "no attempt has succeeded");
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn connect(address: SocketAddr, requested: Session) -> Option<(Client, Session)> {
    let mut client = Client::open(address, &requested.request(0));
    client.session().ok().map(|session| (client, session))
}

#[test]
#[ignore = "long"]
fn session_needs_a_verified_login_and_survives_a_login_without_quorum() {
    let mut world = World::new("zookeeper-login", 2);
    let address = restart(&mut world.nodes[0]);
    retry(|| connect(address, Session::default()));
    let config = &mut world.nodes[0].config;
    let password = config.data_dir.with_extension("password");
    fs::write(&password, "pw").unwrap();
    config.root_password = Some(password);
    config.password_cost = 4;
    config.request_timeout = Duration::from_secs(1);
    let address = restart(&mut world.nodes[0]);
    world.ready();

    let (mut client, session) = retry(|| connect(address, Session::default()));
    assert_eq!(client.error_of(GET_DATA, &get("/", true)), NO_AUTH);
    world.nodes[1].kill();
    client.send(1, AUTH, &digest("root:pw"));
    assert_eq!(client.rest(), "");

    world.nodes[1].start();
    for (login, expected) in [("root:wrong", NO_AUTH), ("root:pw", 0)] {
        let mut client = retry(|| {
            let (mut client, again) = connect(address, session)?;
            assert_eq!(again, session);
            client.send(1, AUTH, &digest(login));
            client.frame().ok().map(|_| client)
        });
        assert_eq!(client.error_of(GET_DATA, &get("/", false)), expected);
    }
}

#[test]
fn leaderless_node_serves_read_only_sessions_until_a_leader_returns() {
    let mut world = World::new("zookeeper-read-only", 2);
    let address = restart(&mut world.nodes[0]);
    let (mut client, session) = retry(|| connect(address, Session::default()));
    assert_eq!(client.error_of(CREATE, &create("/a", b"")), 0);
    world.nodes[1].kill();

    let requested = Session { is_read_only: true, ..Session::default() };
    let mut reader = retry(|| {
        // A request that arrives before the node has given up on its leader waits for a new leader.
        let mut reader = Client::open(address, &requested.request(0));
        reader.0.set_read_timeout(Some(Duration::from_millis(500))).unwrap();
        reader.session().is_ok_and(|it| it.is_read_only).then_some(reader)
    });
    reader.0.set_read_timeout(Some(LONG)).unwrap();
    assert_eq!(reader.error_of(GET_DATA, &get("/a", false)), 0);
    assert_eq!(reader.error_of(CREATE, &create("/b", b"")), -119);
    for rejected in [Session::default(), Session { is_read_only: true, ..session }] {
        assert_eq!(Client::open(address, &rejected.request(0)).rest(), "");
    }
    world.nodes[1].start();
    assert_eq!(reader.rest(), "");
}

/// A blocking wrapper around a TLS connection.
struct Blocking<'a>(tls::Stream, &'a Runtime);

impl Read for Blocking<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.1.block_on(async { tokio::time::timeout(LONG, self.0.read(into)).await })?
    }
}

impl Write for Blocking<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.1.block_on(self.0.write_all(bytes))?;
        self.flush().map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.1.block_on(self.0.flush())
    }
}

#[test]
fn the_subject_of_a_certificate_is_an_identity_in_acls() {
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("zookeeper-certificates");
    fs::create_dir_all(&dir).unwrap();
    let year = Days { from: 0, until: 365 };
    let authority = Authority::create("all", year).unwrap();
    fs::write(dir.join("ca.crt"), &authority.certificate).unwrap();
    let authority = Authority::load(&authority).unwrap();
    let options = |name: &str, purpose, role| {
        let issued = authority.issue(name, purpose, year).unwrap();
        let [certificate, key] = ["crt", "key"].map(|end| dir.join(format!("{name}.{end}")));
        fs::write(&certificate, issued.certificate).unwrap();
        fs::write(&key, issued.key).unwrap();
        let own = Some(KeyPair { certificate, key });
        let files = Files { own, authorities: Some(dir.join("ca.crt")), ..Files::default() };
        Options { files, rules: Rules::default(), role }
    };
    let hosts = ["127.0.0.1".to_owned()];
    let own = options("node", Purpose::Node(&hosts), Role::Server { client_certificates: true });
    let (_server, address) = start_with("tls", |config| {
        config.client_tls = Some(own);
        config.zookeeper.listen[0].secure = true;
    });
    let runtime = Runtime::new().unwrap();
    let [mut ann, mut bob] = ["ann", "bob"].map(|name| {
        let own = options(name, Purpose::Client, Role::Client { verify: true });
        let security = Security::new(own).unwrap();
        let url = format!("https://{address}");
        let stream = runtime.block_on(tls::dial(Some(&security), &url)).unwrap();
        let mut client = Client(Blocking(stream, &runtime));
        client.0.write_all(&Session::default().request(0)).unwrap();
        assert_ne!(client.session().unwrap().id, 0);
        client
    });
    assert_eq!(ann.error_of(CREATE, &create_with("/own", b"", ["auth", ""], 0)), 0);
    assert_eq!(ann.error_of(CREATE, &create_with("/bob", b"", ["x509", "CN=bob"], 0)), 0);
    for (client, expected) in [(&mut ann, [0, NO_AUTH]), (&mut bob, [NO_AUTH, 0])] {
        assert_eq!(["/own", "/bob"].map(|it| client.error_of(GET_DATA, &get(it, false))), expected);
    }
}
