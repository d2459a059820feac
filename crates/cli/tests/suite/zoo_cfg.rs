//! Tests nodes that start from ZooKeeper configuration files, and the keyspace that ZooKeeper
//! clients use.

use crate::harness::network::in_namespaces;
use crate::harness::zookeeper::{CONNECTION_LOSS, Client, NO_NODE, PERSISTENT, string, word};
use crate::harness::{Running, command, directory, output, ports, run, text, wait_until};
use crate::tls::logged;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

/// Starts a node from a `zoo.cfg` with these lines. Its data and log are stored in `dir`.
pub(crate) fn start(dir: &Path, id: usize, lines: &str, flags: &[&str]) -> Running {
    fs::create_dir_all(dir).expect("a directory");
    fs::write(dir.join("myid"), format!("{id}\n")).expect("a file");
    let file = dir.join("zoo.cfg");
    let lines = format!("dataDir={}\n{lines}", text(dir));
    fs::write(&file, lines).expect("a file");
    let mut program = command();
    program.env_remove("TRIMARAN_LISTEN_PEER_URLS");
    program.args(["server", "--zookeeper-config", text(&file)]).args(flags);
    program.stderr(fs::File::create(dir.join("log")).expect("a log"));
    Running::start(program)
}

/// Opens a session with the minimum timeout. Returns the negotiated timeout in milliseconds and the
/// session ID.
fn connect(port: u16) -> Option<(u32, u64)> {
    let mut socket = TcpStream::connect(("127.0.0.1", port)).ok()?;
    socket.set_read_timeout(Some(Duration::from_secs(60))).ok()?;
    socket.write_all(&[&28_u32.to_be_bytes()[..], &[0; 28]].concat()).ok()?;
    let mut response = [0; 20];
    socket.read_exact(&mut response).ok()?;
    let timeout = response[8..12].try_into().ok()?;
    let id = response[12..].try_into().ok()?;
    Some((u32::from_be_bytes(timeout), u64::from_be_bytes(id)))
}

#[test]
fn an_ensemble_starts_from_its_zoo_cfg_and_each_node_from_its_myid() {
    let home = directory("zoo-cfg-ensemble");
    let [peer1, peer2, client1, client2] = ports();
    let lines = format!(
        "tickTime=3000\ninitLimit=5\nserver.1=127.0.0.1:{peer1}:1;127.0.0.1:{client1}\n\
         server.2=127.0.0.1:{peer2}:2;127.0.0.1:{client2}\n"
    );
    let _nodes = [1, 2].map(|id| start(&home.join(id.to_string()), id, &lines, &[]));
    let mut sessions = Vec::new();
    for port in [client1, client2, client1] {
        wait_until("a session is established", || {
            connect(port).map(|it| sessions.push(it)).is_some()
        });
    }
    assert!(sessions.iter().all(|(timeout_ms, _)| *timeout_ms == 6000), "{sessions:?}");
    assert!(sessions.is_sorted_by(|a, b| a.1 < b.1), "the nodes share no log: {sessions:?}");
    assert!(home.join("2/trimaran/member/snap/db/node.id").exists());
    logged(&home.join("1/log"), "initLimit");
}

/// Regression test: anyone who could connect to the port caused the cluster to create a keyspace.
#[test]
fn with_users_enabled_only_root_creates_the_keyspace() {
    let dir = directory("zoo-cfg-users");
    let [peer, client, etcd] = ports();
    let password = dir.with_extension("password");
    let url = format!("http://127.0.0.1:{etcd}");
    fs::write(&password, "pw").expect("a file");
    let lines = format!("server.1=127.0.0.1:{peer}:1;127.0.0.1:{client}\n");
    let flags = ["--root-password-file", text(&password), "--listen-client-urls", &url];
    let _node = start(&dir, 1, &lines, &flags);
    let as_root = |words: &[&str]| {
        run(&[&["--endpoints", &url, "--user", "root:pw", "--command-timeout=60s"], words].concat())
    };
    wait_until("root can log in", || as_root(&["keyspace", "list"]).code == Some(0));
    assert_eq!(connect(client), None);
    logged(&dir.join("log"), "trimaran keyspace create zookeeper");
    as_root(&["keyspace", "create", "zookeeper"]).ok();
    wait_until("a session is established", || connect(client).is_some());
}

/// Returns a `multi` that creates `count` znodes, with paths as long as those that ClickHouse uses.
fn creates(parent: &str, count: usize) -> Vec<u8> {
    let acl = [vec![0, 0, 0, 1, 0, 0, 0, 31], string("world"), string("anyone")].concat();
    let create = |number| {
        let path = string(format!("{parent}/202612_{number:020}_{number:020}"));
        [&[0, 0, 0, 1, 0, 255, 255, 255, 255][..], &path, &string("part"), &acl, &[0; 4]].concat()
    };
    (0..count).flat_map(create).chain([255, 255, 255, 255, 1, 255, 255, 255, 255]).collect()
}

/// Regression test: a request larger than 1 MiB closed the connection without a log message, and a
/// `multi` was limited to 8,192 operations.
#[test]
fn jute_maxbuffer_bounds_a_request() {
    let dir = directory("zoo-cfg-sizes");
    let [peer, port] = ports();
    let lines = format!("jute.maxbuffer=0x9fffff\nserver.1=127.0.0.1:{peer}:1;127.0.0.1:{port}\n");
    let _node = start(&dir, 1, &lines, &[]);
    let mut client = Client::connect(port, 0, None);
    let large = "x".repeat(0x9f_ff00);
    client.set("/large", &large).expect("request within limit");
    assert!(client.text("/large") == Ok(large));
    let parent =
        client.create(&format!("/{}", "table".repeat(12)), "", PERSISTENT).expect("a znode");
    client.call(14, &[&creates(&parent, 9000)]).expect("a reply");
    assert_eq!(client.stat(&parent)[9], 9000);
    assert_eq!(client.set("/large", &"x".repeat(0xa0_0000)), Err(CONNECTION_LOSS));
    logged(&dir.join("log"), "exceeds jute.maxbuffer");
}

/// Monitoring tools match the first line of `srvr`, and startup scripts wait for the mode.
#[test]
fn a_single_server_is_standalone_and_honours_the_settings_of_container_images() {
    let dir = directory("zoo-cfg-keys");
    let [peer, port, metrics] = ports();
    let lines = format!(
        "skipACL=yes\naudit.enable=true\nmetricsProvider.httpHost=127.0.0.1\nmetricsProvider.httpPort={metrics}\n\
         server.1=127.0.0.1:{peer}:1;127.0.0.1:{port}\n"
    );
    let _node = start(&dir, 1, &lines, &[]);
    let mut client = Client::connect(port, 0, None);
    let of_another = [vec![0, 0, 0, 1, 0, 0, 0, 31], string("digest"), string("ann:x")].concat();
    client.call(1, &[&string("/secret"), &string("open"), &of_another, &[0; 4]]).expect("a znode");
    assert_eq!(client.text("/secret"), Ok("open".into()));
    logged(&dir.join("log"), "/secret");
    assert_eq!(client.call(16, &[&[0xff; 20]]), Err(-123), "reconfig is off");
    let srvr = word(port, "srvr").expect("a response");
    assert!(srvr.contains(", built on ") && srvr.contains("\nMode: standalone\n"), "{srvr}");
    let mut socket = TcpStream::connect(("127.0.0.1", metrics)).expect("connect");
    socket.write_all(b"GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n").expect("a request");
    assert!(std::io::read_to_string(socket).expect("a response").contains("znode_count"));
}

/// Regression test: the node stored its data outside the volume, so a recreated container served an
/// empty tree.
#[test]
#[ignore = "needs mount namespaces"]
fn a_volume_mounted_at_version_2_is_rejected_unless_the_node_stores_its_data_there() {
    in_namespaces("", |_| {
        for dir in ["volume", "data/version-2"] {
            fs::create_dir_all(dir).unwrap();
        }
        // A bind mount has the same device number as its parent.
        output(std::process::Command::new("mount"), &["--bind", "volume", "data/version-2"]).ok();
        fs::write("zoo.cfg", "dataDir=data\nclientPort=2181\nclientPortAddress=127.0.0.1").unwrap();
        let start = ["doctor", "--", "server", "--zookeeper-config", "zoo.cfg"];
        for line in
            [&start[..], &start[2..], &["snapshot", "import", "--zookeeper-config", "zoo.cfg"]]
        {
            let ended = run(line);
            assert_ne!(ended.code, Some(0), "{line:?}");
            assert!((ended.out + &ended.err).contains("separate volume"), "{line:?}");
        }
        assert!(!Path::new("data/trimaran").exists());

        output(std::process::Command::new("ip"), &["link", "set", "lo", "up"]).ok();
        for expected in [Err(NO_NODE), Ok("kept".into())] {
            let mut node = command();
            node.args(&start[2..]).env("TRIMARAN_DATA_DIR", "data/version-2/trimaran");
            let _node = Running::start(node);
            let mut client = Client::connect(2181, 0, None);
            assert_eq!(client.text("/a"), expected);
            client.set("/a", "kept").unwrap();
        }
        assert!(Path::new("volume/trimaran").exists());
    });
}

#[test]
fn a_node_starts_with_its_id_on_two_lines_of_myid() {
    let dir = directory("myid-twice");
    fs::create_dir_all(&dir).unwrap();
    fs::write(dir.join("myid"), "2\n2\n").unwrap();
    let [one, two, client] = ports();
    let servers =
        format!("server.1=127.0.0.1:{one}:1\nserver.2=127.0.0.1:{two}:2;127.0.0.1:{client}");
    let file = dir.join("zoo.cfg");
    fs::write(&file, format!("dataDir={}\n{servers}", text(&dir))).unwrap();
    let mut doctor = command();
    doctor.env_remove("TRIMARAN_LISTEN_PEER_URLS");
    output(doctor, &["doctor", "--", "server", "--zookeeper-config", text(&file)]).ok();
}
