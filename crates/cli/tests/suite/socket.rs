//! Tests the admin socket: who may use it, how commands find it, and how it reaches other members.

use crate::connections::is_closed;
use crate::harness::http::Request;
use crate::harness::network::in_namespaces;
use crate::harness::{
    Output, Running, TIMEOUT, command, directory, output, ports, program, send, text, wait_until,
    with_clean_env,
};
use crate::tls::certs;
use data_dir::admin_socket;
use rustix::process::Signal;
use std::fs::{self, Permissions};
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;
use tls::unix::ShortPath;

/// A node in a closed cluster without users.
struct ClosedNode {
    data_dir: PathBuf,
    endpoint: String,
    peer: String,
    flags: Vec<String>,
}

impl ClosedNode {
    fn new(data_dir: PathBuf) -> Self {
        let [endpoint, peer] = ports().map(|it| format!("127.0.0.1:{it}"));
        Self { data_dir, endpoint, peer, flags: Vec::new() }
    }

    fn start_as(&self, mut program: Command) -> Running {
        program.args(["server", "--data-dir", text(&self.data_dir)]).args(&self.flags);
        program.args(["--listen-zookeeper-urls=tcp://127.0.0.1:0", "--bcrypt-cost=4"]);
        program.env("TRIMARAN_LISTEN_CLIENT_URLS", format!("http://{}", self.endpoint));
        program.env("TRIMARAN_LISTEN_PEER_URLS", format!("http://{}", self.peer));
        Running::start(program)
    }

    fn start(&self) -> Running {
        self.serve_as(command())
    }

    fn serve_as(&self, program: Command) -> Running {
        let mut running = self.start_as(program);
        wait_until("the server accepts requests", || {
            assert_eq!(running.child.try_wait().unwrap(), None);
            let health =
                Request::new("GET /readyz").send(&self.endpoint).and_then(io::read_to_string);
            health.is_ok_and(|it| it.contains(" 200 "))
        });
        running
    }

    fn socket(&self) -> String {
        format!("unix://{}", admin_socket(&self.data_dir).display())
    }

    fn connect(&self) -> UnixStream {
        let path = ShortPath::new(&admin_socket(&self.data_dir)).unwrap();
        let socket = UnixStream::connect(path.as_ref()).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        socket
    }
}

fn call_as(program: Command, line: &str) -> Output {
    output(program, &Vec::from_iter(line.split(' ')))
}

fn call(endpoint: &str, line: &str) -> Output {
    call_as(command(), &format!("--endpoints={endpoint} {line}"))
}

#[track_caller]
fn assert_closed(output: &Output) {
    assert!(output.code != Some(0) && output.err.contains("closed"), "{output:?}");
}

#[test]
fn only_direct_callers_of_the_socket_are_administrators() {
    let dir = directory("socket-callers");
    let mut node = ClosedNode::new(dir.clone());
    node.flags.push("--listen-consul-urls=http://127.0.0.1:0".into());
    node.flags.push(format!("--audit-log={}/audit", dir.display()));
    let _running = node.start();
    let mut stranger = command();
    stranger.env("TRIMARAN_SOCKET", "off");
    assert_closed(&call_as(stranger, &format!("--endpoints={} ctl role add a", node.endpoint)));
    assert_closed(&call(&node.endpoint, "put key value"));
    call(&node.endpoint, "ctl endpoint health").ok();
    call(&node.socket(), "put key value").ok();

    for line in ["ctl user add ann:secret", "ctl user add root:secret", "auth enable"] {
        call(&node.endpoint, line).ok();
    }
    assert!(call(&node.endpoint, "ctl role add a").err.contains("user name is empty"));
    assert!(call(&node.socket(), "--user=ann:secret ctl role add a").err.contains("denied"));
    call(&node.socket(), "ctl role add a").ok();
    call(&node.socket(), &format!("put large {}", "v".repeat(100_000))).ok();
    wait_until("the request is audited", || {
        fs::read_to_string(dir.join("audit")).unwrap().contains("socket")
    });
    for (headers, status) in [
        ("", "200"),
        ("trimaran-via: 7\r\n", "403"),
        ("x-forwarded-for: a\r\n", "403"),
        ("sec-fetch-site: none\r\n", "403"),
    ] {
        let mut socket = node.connect();
        let request = format!("PUT /v1/kv/a HTTP/1.0\r\nhost: localhost\r\n{headers}\r\n");
        socket.write_all(request.as_bytes()).unwrap();
        let response = io::read_to_string(socket).unwrap();
        assert_eq!(response.split(' ').nth(1), Some(status), "{headers}{response}");
    }
}

#[test]
#[ignore = "long"]
fn scheduled_backups_continue_after_a_crash_of_a_node_with_a_long_path() {
    let dir = directory("socket-schedule");
    let node = ClosedNode::new(dir.join("a long name ".repeat(10)));
    let running = node.start();
    let mut schedule = command();
    let backups = dir.join("backups");
    schedule.args([
        "--endpoints",
        &node.endpoint,
        "snapshot",
        "schedule",
        text(&backups),
        "--every=1s",
    ]);
    let mut schedule = Running::start(schedule);
    schedule.line();
    drop(running);
    assert!(admin_socket(&node.data_dir).exists());
    let count = || backups.read_dir().unwrap().count();
    let before = count();
    let mut running = node.start();
    wait_until("another backup is saved", || count() > before + 1);
    send(running.pid(), Signal::TERM);
    assert_eq!(running.wait(), Some(0));
    assert!(!admin_socket(&node.data_dir).exists());
}

#[test]
fn the_socket_works_at_the_client_connection_limit() {
    let node = ClosedNode::new(directory("socket-limit"));
    let mut shell = with_clean_env(Command::new("sh"));
    shell.args(["-c", "ulimit -n 400; exec \"$0\" \"$@\"", &program()]);
    let _running = node.serve_as(shell);
    let mut clients = Vec::new();
    while !clients.last().is_some_and(is_closed) {
        let mut client = TcpStream::connect(&node.endpoint).unwrap();
        client.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").unwrap();
        clients.push(client);
    }
    call(&node.endpoint, "ctl role add a").ok();
}

/// Regression test: `status`, `doctor` and backups connected directly to the client port of every
/// member.
#[test]
#[ignore = "long"]
fn one_socket_reaches_members_whose_client_ports_the_caller_cannot_use() {
    let dir = directory("socket-members");
    certs(&dir, &["init"]).ok();
    certs(&dir, &["node", "n", "127.0.0.1"]).ok();
    let mut nodes = [0, 1, 2].map(|it| ClosedNode::new(dir.join(format!("n{it}"))));
    let members = [0, 1, 2].map(|it| format!("n{it}=https://{}", nodes[it].peer)).join(",");
    let dir = text(&dir);
    for (number, node) in nodes.iter_mut().enumerate() {
        let ClosedNode { endpoint, peer, .. } = node;
        let flags = format!(
            "--name=n{number} --initial-cluster={members} --listen-client-urls=https://{endpoint} --client-cert-auth \
             --cert-file={dir}/n.crt --key-file={dir}/n.key --trusted-ca-file={dir}/ca.crt --listen-peer-urls=https://{peer} \
             --peer-cert-file={dir}/n.crt --peer-key-file={dir}/n.key --peer-trusted-ca-file={dir}/ca.crt"
        );
        node.flags = flags.split(' ').map(String::from).collect();
    }
    let mut running = Vec::from_iter(nodes.iter().map(|it| it.start_as(command())));
    let at = &nodes[0].socket();
    call(at, "status --wait").ok();
    call(at, "keyspace create spread --shards=3 --replicas=1").ok();
    assert_eq!(call(at, "ctl endpoint hashkv --cluster").ok().lines().count(), 3);
    call(at, &format!("snapshot save {dir}/complete")).ok();
    call(at, "keyspace remove spread --yes").ok();
    wait_until("doctor finds no problems", || call(at, "doctor").code == Some(0));

    running.truncate(1);
    let partial = call(at, &format!("snapshot save {dir}/partial"));
    assert!(partial.out.contains("Partial snapshot saved"), "{partial:?}");
}

#[test]
fn a_node_that_may_open_a_peer_connection_gets_no_tunnel_unless_it_is_a_member() {
    let node = ClosedNode::new(directory("socket-forged"));
    let mut program = command();
    fs::create_dir_all(&node.data_dir).unwrap();
    let log = node.data_dir.join("log");
    program.stderr(fs::File::create(&log).unwrap());
    let _running = node.serve_as(program);
    // Add a second member, because a sole member accepts no peer connections at all.
    let mut second = ClosedNode::new(directory("socket-forged-second"));
    second.flags = vec!["--name=b".into(), format!("--join={}", node.endpoint)];
    let _second = second.start();
    let list = call(&node.endpoint, "member list -w json").ok();
    let list: serde_json::Value = serde_json::from_str(&list).unwrap();
    let id = |name: &str| list["header"][name].as_u64().unwrap();
    let hello = |version: u8, ids: [u64; 4]| {
        let mut bytes = b"TRIMPEER\x04\0".to_vec();
        bytes.extend([version, 0, 1]);
        bytes.resize(24, 0);
        bytes.extend(ids.iter().flat_map(|it| it.to_le_bytes()));
        bytes.resize(60, 0);
        bytes.extend(base::checksum::crc32c(&bytes).to_le_bytes());
        bytes
    };
    let mut peer = TcpStream::connect(&node.peer).unwrap();
    let own = hello(5, [id("cluster_id"), 7, 7, id("member_id")]);
    peer.write_all(&[hello(4, [0; 4]), own, vec![0; 4]].concat()).unwrap();
    peer.read_to_end(&mut Vec::new()).unwrap();
    crate::tls::logged(&log, "is not a member");
}

#[test]
#[ignore = "long"]
fn a_node_joins_through_a_local_member_and_is_reached_at_an_ambiguous_url() {
    let dir = directory("socket-join");
    let [mut first, mut second] = ["a", "b"].map(|it| ClosedNode::new(dir.join(it)));
    first.flags = vec!["--advertise-client-urls=http://localhost:1".into()];
    second.flags =
        vec!["--name=b".into(), format!("--join={}", first.endpoint), first.flags[0].clone()];
    let _running = [first.start(), second.start()];
    call(&second.endpoint, "status --wait").ok();
}

/// A node accepts TCP connections while it loads its data, before the admin socket exists.
#[test]
fn a_backup_succeeds_as_soon_as_the_port_is_open() {
    let dir = directory("socket-start");
    let node = ClosedNode::new(dir.join("node"));
    for _ in 0..2 {
        let mut running = node.start_as(command());
        // Poll without sleeping, which would hide the race. Also wait for the data directory,
        // because a new node briefly binds its ports as a check before creating it.
        let deadline = Instant::now() + TIMEOUT;
        while !node.data_dir.join("member").exists() || TcpStream::connect(&node.endpoint).is_err()
        {
            assert!(running.child.try_wait().unwrap().is_none() && Instant::now() < deadline);
        }
        let save = format!("--dial-timeout 60s snapshot save {}/backup", dir.display());
        call(&node.endpoint, &save).ok();
    }
}

#[test]
fn a_duplicate_port_is_rejected_before_any_data_is_written() {
    let mut node = ClosedNode::new(directory("socket-twice"));
    node.flags.push(format!("--listen-consul-urls=http://{}", node.endpoint));
    assert_ne!(node.start_as(command()).wait(), Some(0));
    assert!(!node.data_dir.join("member").exists());
}

const PERSON: u32 = 1234;
const SERVICE: u32 = 123;

/// Runs `body` in namespaces with no other nodes, where each account has a directory in `/run`.
fn on_own_machine(body: impl FnOnce()) {
    in_namespaces("", |_| {
        output(Command::new("ip"), &["link", "set", "lo", "up"]).ok();
        // Other users may not have access to the build directory.
        fs::write("/run/trimaran", "").unwrap();
        output(Command::new("mount"), &["--bind", &program(), "/run/trimaran"]).ok();
        set_mode("/run", 0o755);
        for (folder, user) in [("/run/person", PERSON), ("/run/service", SERVICE)] {
            fs::create_dir(folder).unwrap();
            chown(folder, Some(user), None).unwrap();
        }
        body();
    });
}

fn set_mode(path: impl AsRef<Path>, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

fn by(user: u32) -> Command {
    let mut program = with_clean_env(Command::new("/run/trimaran"));
    program.env_remove("TRIMARAN_SOCKET").uid(user).gid(user).current_dir("/run");
    program
}

#[track_caller]
fn assert_hints(user: u32, line: &str, hint: &str) {
    let output = call_as(by(user), &format!("--dial-timeout=500ms {line}"));
    assert!(output.code != Some(0) && output.err.contains(hint), "{output:?}");
}

#[test]
#[ignore = "needs root"]
fn a_command_only_connects_to_the_intended_and_trusted_node() {
    on_own_machine(|| {
        let mut person = ClosedNode::new("person".into());
        let socket = admin_socket(Path::new("/run/person"));
        let named = format!("--endpoints unix://{}", socket.display());
        person.flags.push("--open".into());
        let open = person.serve_as(by(PERSON));
        assert_hints(PERSON, "status", &named);
        drop(open);
        person.flags.clear();
        let _person = person.serve_as(by(PERSON));
        let guessed = call_as(by(PERSON), "member list");
        assert!(guessed.code == Some(0) && guessed.err.contains("only member"), "{guessed:?}");
        assert_hints(0, "member list", &format!("user {PERSON}, add: {named}"));
        call_as(by(0), &format!("{named} ctl role list")).ok();
        for line in ["get key", "--endpoints=127.0.0.1:2379 member list", "--user=a:b member list"]
        {
            assert_eq!(call_as(by(PERSON), line).code, Some(2), "{line}");
        }
        assert_eq!(socket.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        socket.ancestors().take(3).for_each(|it| set_mode(it, 0o777));
        assert_ne!(call_as(by(SERVICE), &format!("{named} ctl role list")).code, Some(0));

        let service =
            ClosedNode { endpoint: "127.0.0.1:2379".into(), ..ClosedNode::new("service".into()) };
        let _service = service.serve_as(by(SERVICE));
        assert_closed(&call_as(by(PERSON), "ctl role list"));
        let distrusted = format!("Unix user {SERVICE},");
        assert_hints(0, "--endpoints=https://127.0.0.1:2379 ctl role list", &distrusted);
        set_mode("/run", 0o1777);
        assert_hints(0, "ctl role list", &distrusted);
        set_mode("/run", 0o755);

        // This name makes the real socket appear a second time in the socket table.
        let table = fs::read_to_string("/proc/net/unix").unwrap();
        let real = table.lines().find(|it| it.contains(" 00010000 ") && it.contains("/service/"));
        let forged = format!("\n0:{}", real.unwrap().split_once(':').unwrap().1);
        let _forged =
            UnixListener::bind_addr(&SocketAddr::from_abstract_name(forged).unwrap()).unwrap();
        for line in ["ctl user add root:secret", "auth enable"] {
            call_as(by(0), line).ok();
        }
        assert_eq!(call_as(by(SERVICE), "ctl user list").ok(), "root\n");
    });
}

#[test]
#[ignore = "needs root"]
fn root_can_read_from_a_consul_server_without_flags_and_gets_a_hint_for_writes() {
    on_own_machine(|| {
        let dir = Path::new("/run/service");
        certs(dir, &["init"]).ok();
        certs(dir, &["node", "n", "127.0.0.1"]).ok();
        let tls = r#"ca_file = "ca.crt" cert_file = "n.crt" key_file = "n.key" verify_incoming = true verify_outgoing = true"#;
        fs::write(dir.join("tls.hcl"), tls).unwrap();
        output(Command::new("chown"), &["-R", &SERVICE.to_string(), text(dir)]).ok();
        let _untrusted = ClosedNode::new("person".into()).serve_as(by(PERSON));
        let mut consul = by(SERVICE);
        let line = "agent -server -bootstrap -bind 127.0.0.1 -data-dir data -config-file tls.hcl";
        consul.arg0("consul").current_dir(dir).args(line.split(' '));
        let _consul = Running::start(consul);
        let socket = admin_socket(&dir.join("data/trimaran"));
        wait_until("the server loads its data", || UnixStream::connect(&socket).is_ok());
        // A backup is incomplete while the server is still creating this keyspace's shard.
        wait_until("the Consul keyspace is healthy", || {
            let status = call_as(by(0), "status");
            status.code == Some(0) && status.out.lines().any(|it| it.starts_with("consul "))
        });
        let saved = call_as(by(0), "snapshot save backup");
        assert_eq!(saved.code, Some(0), "{saved:?}");
        let doctor = call_as(by(0), "doctor");
        assert!(doctor.out.contains("administration requires"), "{doctor:?}");

        let named =
            format!("--endpoints unix://{}", admin_socket(&dir.join("data/trimaran")).display());
        let add = "member add b --learner --peer-urls https://127.0.0.2:8300";
        for line in [add, "snapshot schedule backups", "--cacert=service/ca.crt status"] {
            assert_hints(0, line, &named);
        }
        for line in ["status --wait", "snapshot schedule backups --every=1s"] {
            let mut program = by(0);
            program.args(line.split(' ')).stderr(fs::File::create("/run/log").unwrap());
            let _running = Running::start(program);
            wait_until(line, || fs::read_to_string("/run/log").unwrap().contains(&named));
        }
        call_as(by(0), &format!("{add} {named}")).ok();
    });
}
