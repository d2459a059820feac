//! Tests the ZooKeeper protocol over real sockets.

mod operations;

use crate::world::LONG;
use crate::world::zookeeper::{
    CREATE, Client, GET_DATA, Session, create, create_with, exist_watches, get, int, string,
};
use config::{Listen, ZooKeeperConfig, ZooKeeperSettings};
use server::{Listeners, Server, ServerConfig};
use std::io::Write;
use std::net::SocketAddr;
use std::path::PathBuf;

/// Returns the configuration of a listener on an ephemeral port, for clients that send no pings.
pub(crate) fn listener() -> ZooKeeperConfig {
    let listen: Vec<Listen> = vec![SocketAddr::from(([127, 0, 0, 1], 0)).into()];
    let session_timeout_min = 10 * LONG;
    let session_timeout_max = 10 * LONG;
    let settings =
        ZooKeeperSettings { session_timeout_min, session_timeout_max, ..Default::default() };
    ZooKeeperConfig { listen, settings, ..ZooKeeperConfig::default() }
}

/// Starts a single-node cluster. Returns it with its ZooKeeper client port.
pub(crate) fn start_with(
    name: &str,
    change: impl FnOnce(&mut ServerConfig),
) -> (Server, SocketAddr) {
    let home = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("zookeeper").join(name);
    let _ = std::fs::remove_dir_all(&home);
    let mut config = ServerConfig {
        zookeeper: listener(),
        initial_cluster: vec![config::MemberSpec {
            name: name.into(),
            peer_urls: vec!["http://127.0.0.1:1".into()],
        }],
        segment_bytes: 4 << 20,
        ..ServerConfig::new(name, home)
    };
    change(&mut config);
    let listeners = Listeners::bind(&config).unwrap();
    let address = listeners.zookeeper_addresses()[0].address.tcp().unwrap();
    let server = Server::start_on(&config, listeners).unwrap();
    assert!(tokio::runtime::Runtime::new().unwrap().block_on(server.ready()));
    (server, address)
}

fn start(name: &str) -> (Server, SocketAddr) {
    start_with(name, |_| {})
}

#[test]
fn a_long_pipeline_gets_responses_in_order_while_other_clients_misbehave() {
    let (_server, address) = start("pipeline");
    let mut client = Client::connect(address);
    let mut deaf = Client::connect(address);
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
    assert!(
        Client::open(address, b"srvr\n").rest().contains("Mode: standalone\nNode count: 1505\n")
    );
    assert!(Client::open(address, b"dump").rest().contains("not in the whitelist"));
    assert_eq!(client.error_of(999, &[]), -6);
    assert_eq!(client.rest(), "");
}

#[test]
fn a_bad_frame_in_a_session_gets_an_error_or_ends_its_connection() {
    let (_server, address) = start("frames");
    for bad in [int(-1), int(1 << 20), string(b""), string(b"1234567")] {
        let mut client = Client::connect(address);
        client.0.write_all(&bad).unwrap();
        assert_eq!(client.rest(), "");
    }
    // A request that is pipelined right after the connect request waits for the session.
    let early = string(&[int(7), int(CREATE), create("/a", b"")].concat());
    let mut client = Client::open(address, &[Session::default().request(0), early].concat());
    client.session().unwrap();
    assert_eq!(client.reply(), (7, 0, string(b"/a")));
    for (body, error) in [
        (int(i32::MAX), -5),
        ([string(b"/b"), int(-2)].concat(), -5),
        (create("b", b""), -8),
        (create("/a/..", b""), -8),
        (create("/a\0", b""), -8),
    ] {
        assert_eq!(client.error_of(CREATE, &body), error);
    }
    assert_eq!(client.error_of(101, &[vec![0; 8], int(i32::MAX)].concat()), -5);
}

#[test]
fn wrong_session_password_or_future_zxid_is_rejected() {
    let (_server, address) = start("refused");
    let mut owner = Client::open(address, &Session::default().request(0));
    let session = owner.session().unwrap();
    let mut thief = Client::open(address, &Session { password: [1; 16], ..session }.request(0));
    assert_eq!((thief.session().unwrap(), thief.rest()), (Session::default(), String::new()));
    for ahead in [session, Session::default()] {
        assert_eq!(Client::open(address, &ahead.request(i64::MAX)).rest(), "");
    }
    assert_eq!(owner.error_of(CREATE, &create("/a", b"")), 0);
}

#[test]
fn set_watches_restores_megabytes_of_watches() {
    let (_server, address) = start("watches");
    let mut watcher = Client::connect(address);
    let mut writer = Client::connect(address);
    let paths: Vec<String> = (0..60_000).map(|number| format!("/{number:040}")).collect();
    for part in paths.chunks(20_000) {
        assert_eq!(watcher.error_of(101, &exist_watches(part)), 0);
    }
    for path in [0, 19_999, 31_000, 59_999].map(|at| &paths[at]) {
        assert_eq!(writer.error_of(CREATE, &create(path, b"")), 0);
        assert_eq!(watcher.event(), *path);
    }
}

#[test]
fn closing_a_large_session_deletes_all_its_ephemeral_znodes() {
    let (_server, address) = start("ephemerals");
    let mut owner = Client::connect(address);
    let mut watcher = Client::connect(address);
    let one = [int(CREATE), vec![0], int(-1), create_with("/", b"", ["world", "anyone"], 3)];
    let multi = [one.concat().repeat(4000), int(-1), vec![1], int(-1)].concat();
    (0..3).for_each(|_| assert_eq!(owner.error_of(14, &multi), 0));
    assert_eq!(watcher.error_of(GET_DATA, &get("/0000011999", true)), 0);
    assert_eq!(owner.error_of(-11, &[]), 0);
    assert_eq!(watcher.event(), "/0000011999");
    watcher.send(1, 104, &string(b"/"));
    assert_eq!(watcher.reply().2, int(3));
}
