//! Nodes that start from ZooKeeper's configuration files, and the keyspace of their clients.

use crate::harness::{Running, command, directory, ports, run, text, wait_until};
use crate::tls::logged;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

/// Starts the node of a `zoo.cfg` with these lines. Its data and its log are in `dir`.
fn start(dir: &Path, id: usize, lines: &str, flags: &[&str]) -> Running {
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

/// Begins a session with the shortest timeout. Returns that timeout in milliseconds, and the session's id.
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
        wait_until("a session begins", || connect(port).map(|it| sessions.push(it)).is_some());
    }
    assert!(sessions.iter().all(|(timeout_ms, _)| *timeout_ms == 6000), "{sessions:?}");
    assert!(sessions.is_sorted_by(|a, b| a.1 < b.1), "the nodes share no log: {sessions:?}");
    assert!(home.join("2/trimaran/node.id").exists());
    logged(&home.join("1/log"), "initLimit");
}

/// Whoever reached the port made the cluster create a keyspace.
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
    let as_root =
        |words: &[&str]| run(&[&["--endpoints", &url, "--user", "root:pw"], words].concat());
    wait_until("root can log in", || as_root(&["keyspace", "ls"]).code == Some(0));
    assert_eq!(connect(client), None);
    logged(&dir.join("log"), "trimaran keyspace create zookeeper");
    as_root(&["keyspace", "create", "zookeeper"]).ok();
    wait_until("a session begins", || connect(client).is_some());
}
