//! Tests encryption at rest with real files, keys and crashes.

use crate::harness::agent::Agent;
use crate::harness::{
    Cluster, Output, Running, TIMEOUT, command, consul, directory, port, run, send, text,
    wait_until, zookeeper,
};
use crate::scenes::{block_on, connect};
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

const MARKER: &str = "m4rk3r";

/// A file with a new master key, in its own directory.
pub(crate) struct KeyFile(PathBuf);

impl KeyFile {
    pub(crate) fn new(name: &str) -> Self {
        let home = directory(&format!("{name}-keys"));
        fs::create_dir_all(&home).unwrap();
        let path = home.join("master.key");
        run(&["encryption", "keygen", text(&path)]).ok();
        Self(path)
    }

    pub(crate) fn setting(&self) -> String {
        format!("encryption-key-file={}", self.0.display())
    }

    pub(crate) fn flag(&self) -> String {
        format!("--{}", self.setting())
    }

    pub(crate) fn prepend(&self) {
        run(&["encryption", "keygen", "--prepend", text(&self.0)]).ok();
    }

    fn current(&self) -> String {
        fs::read_to_string(&self.0).unwrap().lines().next().unwrap().to_owned()
    }

    pub(crate) fn drop_former(&self) {
        fs::write(&self.0, self.current()).unwrap();
    }
}

/// Calls `each` with the path and contents of every file under `dir`. Skips files that are removed
/// concurrently.
fn visit(dir: &Path, each: &mut dyn FnMut(PathBuf, Vec<u8>)) {
    for path in fs::read_dir(dir).unwrap().map(|it| it.unwrap().path()) {
        if path.is_dir() {
            visit(&path, each);
        } else if let Ok(content) = fs::read(&path) {
            each(path, content);
        }
    }
}

fn checksums(dir: &Path) -> BTreeMap<PathBuf, u64> {
    let mut all = BTreeMap::new();
    visit(dir, &mut |path, content| _ = all.insert(path, base::checksum::hash64(&content)));
    all
}

/// Returns the files under `dir` that contain `part` in plaintext.
fn files_with(dir: &Path, part: &str) -> String {
    let mut grep = std::process::Command::new("grep");
    grep.args(["--recursive", "--files-with-matches", "--fixed-strings", "--devices=skip"]);
    crate::harness::output(grep, &[part, text(dir)]).out
}

fn at(cluster: &Cluster, words: &[&str]) -> Output {
    let endpoints = cluster.endpoints().join(",");
    run(&[&["--endpoints", &endpoints, "--command-timeout=60s"], words].concat())
}

fn wait_until_encrypted(cluster: &Cluster) {
    wait_until("no plaintext is left", || {
        at(cluster, &["encryption", "status"]).out.starts_with("encrypted:")
    });
}

fn restart(cluster: &Cluster, key: &KeyFile) {
    cluster.dev(&["stop"]).ok();
    cluster.dev(&["-d", "--direct", "--with", &key.setting()]).ok();
}

fn consul_call(cluster: &Cluster, request: &str, body: &str) -> String {
    let response = consul::call(cluster.ports("consul")[0], request, body, TIMEOUT).unwrap();
    assert_eq!(response.status, 200, "{response:?}");
    response.body
}

/// Writes the marker through each API: in keys, in values, and in the password of a health check.
fn write_markers(cluster: &Cluster, name: &str) {
    let key = format!("/{name}-{MARKER}");
    at(cluster, &["put", &key, MARKER]).ok();
    at(cluster, &["--keyspace=many", "put", &key, MARKER]).ok();
    at(cluster, &["ctl", "role", "add", &key[1..]]).ok();
    zookeeper::Client::connect(cluster.ports("zookeeper")[0], 0, None).set(&key, MARKER).unwrap();
    consul_call(cluster, &format!("PUT /v1/kv{key}"), MARKER);
    consul_call(cluster, "PUT /v1/agent/service/register", &service(name));
}

fn service(name: &str) -> String {
    format!(
        r#"{{"Name":"{name}","Check":{{"HTTP":"http://u:{MARKER}@127.0.0.1:1/","Interval":"1h"}}}}"#
    )
}

fn assert_has_markers(cluster: &Cluster, name: &str) {
    let key = format!("/{name}-{MARKER}");
    for keyspace in ["--keyspace=default", "--keyspace=many"] {
        assert_eq!(at(cluster, &[keyspace, "get", &key, "--print-value-only"]).ok().trim(), MARKER);
    }
    let mut client = zookeeper::Client::connect(cluster.ports("zookeeper")[0], 0, None);
    assert_eq!(client.text(&key).as_deref(), Ok(MARKER));
    assert_eq!(consul_call(cluster, &format!("GET /v1/kv{key}?raw"), ""), MARKER);
    consul_call(cluster, &format!("GET /v1/agent/service/{name}"), "");
}

#[test]
#[ignore = "long"]
fn no_file_contains_plaintext_written_before_or_after_enabling_encryption() {
    let cluster = Cluster::up("encrypted-markers", 1);
    let data = cluster.dir.join("n1");
    at(&cluster, &["keyspace", "create", "many", "--shards=3"]).ok();
    write_markers(&cluster, "before");
    assert!(at(&cluster, &["encryption", "status"]).ok().starts_with("plain:"));
    assert!(at(&cluster, &["encryption", "rotate"]).err.contains("is not enabled"));
    let shown = files_with(&data, MARKER);
    assert!(shown.contains("wal-") && shown.contains("registry"), "{shown}");

    let key = KeyFile::new("encrypted-markers");
    restart(&cluster, &key);
    write_markers(&cluster, "after");
    wait_until_encrypted(&cluster);
    assert_eq!(files_with(&data, MARKER), "");

    let rotate = || at(&cluster, &["encryption", "rotate", "--master-only"]);
    assert!(rotate().err.contains("key file or command is still"));
    let old = key.current();
    key.prepend();
    key.drop_former();
    assert!(rotate().err.contains("is still in use"));
    fs::write(&key.0, format!("{}\n{old}", key.current())).unwrap();
    assert!(rotate().ok().starts_with("encrypted:"));
    key.drop_former();
    restart(&cluster, &key);
    ["before", "after"].into_iter().for_each(|name| assert_has_markers(&cluster, name));
    assert_eq!(files_with(&cluster.dir, &key.current()), "", "no log shows the key");
}

#[test]
fn a_start_without_the_right_key_fails_and_modifies_nothing() {
    let key = KeyFile::new("encrypted-locked");
    let cluster = Cluster::up_with("encrypted-locked", 1, &["--with", &key.setting()]);
    at(&cluster, &["put", "k", MARKER]).ok();
    consul_call(&cluster, "PUT /v1/agent/service/register", &service("web"));
    cluster.dev(&["stop"]).ok();
    let data = cluster.dir.join("n1");
    let before = checksums(&data);
    let other = KeyFile::new("encrypted-other");
    let secret = key.current();
    for (flag, part) in [
        ("--log-level=info".to_owned(), "no key was given"),
        (other.flag(), "but the given key is"),
        ("--encryption-key-file=/nowhere".into(), "cannot be read"),
        (format!("--encryption-key-command=echo {secret}; exit 1"), "the key command failed"),
        (format!("--encryption-key-command=echo {}", &secret[1..]), "expected 32 raw bytes"),
        // Any 32 bytes of output used to be accepted as a key.
        ("--encryption-key-command=echo 'Error: the vault is sealed now.'".into(), "bytes of text"),
        ("--encryption-key-command=head -c 32 /dev/zero".into(), "bytes of text"),
    ] {
        let server = run(&["server", "--name=n1", "--data-dir", text(&data), &flag]);
        let is_clear = server.err.contains(part) && !server.err.contains(&secret[1..]);
        assert!(server.code == Some(1) && is_clear, "{server:?}");
    }
    for flags in [&[][..], &[other.flag().as_str()]] {
        let rescue = run(&[&["recover", "quorum", text(&data)], flags].concat());
        assert!(rescue.code == Some(1) && rescue.err.contains("is encrypted under"), "{rescue:?}");
    }
    assert_eq!(checksums(&data), before);
}

/// Regression test: a typical `etcdutl` command line has no key, so the restore wrote plaintext to
/// the disk of an encrypted member.
#[test]
#[ignore = "long"]
fn restoring_an_encrypted_cluster_requires_a_key_or_explicit_confirmation() {
    let key = KeyFile::new("encrypted-origin");
    let cluster = Cluster::up_with("encrypted-origin", 1, &["--with", &key.setting()]);
    at(&cluster, &["put", MARKER, MARKER]).ok();
    for format in ["etcd", "trimaran"] {
        let backup = key.0.with_file_name(format);
        let data = backup.with_extension("data");
        at(&cluster, &["snapshot", "save", text(&backup), "--format", format, "--allow-plaintext"])
            .ok();
        let restore =
            |words: &[&str]| run(&[words, &[text(&backup), "--data-dir", text(&data)]].concat());
        for rejected in [
            restore(&["recover", "cluster", "--bump-revision=0"]),
            restore(&["snapshot", "import"]),
        ] {
            assert!(
                rejected.code == Some(1) && rejected.err.contains("--allow-plaintext"),
                "{rejected:?}"
            );
        }
        restore(&["recover", "cluster", "--bump-revision=0", &key.flag()]).ok();
        assert_eq!(files_with(&data, MARKER), "");
        fs::remove_dir_all(&data).unwrap();
        restore(&["recover", "cluster", "--bump-revision=0", "--allow-plaintext"]).ok();
        assert_ne!(files_with(&data, MARKER), "");
    }
}

#[test]
#[ignore = "long"]
fn restore_and_rescue_write_no_plaintext() {
    let key = KeyFile::new("encrypted-offline");
    let cluster = Cluster::up_with("encrypted-offline", 1, &["--with", &key.setting()]);
    at(&cluster, &["put", MARKER, MARKER]).ok();
    let [backup, restored, rescued] =
        ["backup", "restored", "rescued"].map(|it| key.0.with_file_name(it));
    at(&cluster, &["snapshot", "save", text(&backup), "--allow-plaintext"]).ok();
    cluster.dev(&["stop"]).ok();
    run(&[
        "recover",
        "cluster",
        "--bump-revision=0",
        text(&backup),
        "--data-dir",
        text(&restored),
        &key.flag(),
    ])
    .ok();
    let by_command = format!("--encryption-key-command=cat {}", key.0.display());
    run(&[
        "recover",
        "quorum",
        text(&cluster.dir.join("n1")),
        "--into",
        text(&rescued),
        &by_command,
    ])
    .ok();
    for data in [restored, rescued] {
        assert_eq!(files_with(&data, MARKER), "");
        let url = format!("http://127.0.0.1:{}", port());
        let mut server = command();
        server.args([
            "server",
            "--data-dir",
            text(&data),
            "--listen-client-urls",
            &url,
            &key.flag(),
        ]);
        let _server = Running::start(server);
        let get = ["--endpoints", &url, "get", MARKER, "--print-value-only"];
        wait_until("the value can be read", || run(&get).out.trim() == MARKER);
    }
}

#[test]
fn an_agent_encrypts_its_registrations() {
    let key = KeyFile::new("encrypted-agent");
    let mut agent = Agent::new("encrypted", "127.0.0.1:1");
    agent.start();
    agent.put("agent/service/register", &service("web"));
    agent.stop(Signal::KILL);
    assert!(files_with(&agent.path("data"), MARKER).contains("registry"));
    agent.add_flags(&[key.flag()]);
    agent.start();
    agent.put("agent/service/register", &service("db"));
    agent.stop(Signal::KILL);
    assert_eq!(files_with(&agent.path("data"), MARKER), "");

    let before = checksums(&agent.path("data"));
    agent.add_flags(&[KeyFile::new("encrypted-agent-other").flag()]);
    assert!(agent.rejection().contains("but the given key is"));
    assert_eq!(checksums(&agent.path("data")), before);
    agent.add_flags(&[key.flag()]);
    key.prepend();
    for _ in 0..2 {
        agent.start();
        assert_eq!(agent.services(), ["db", "web"]);
        agent.stop(Signal::KILL);
        key.drop_former();
    }
}

#[test]
#[ignore = "long"]
fn rotations_survive_kills_under_load() {
    let key = KeyFile::new("encrypted-kills");
    let cluster = Cluster::up_with("encrypted-kills", 3, &["--with", &key.setting()]);
    let endpoints = cluster.endpoints().join(",");
    let value = |number: usize| format!("{MARKER}{number}").repeat(200);
    let written = AtomicUsize::new(0);
    let is_done = AtomicBool::new(false);
    let load = || {
        block_on(async {
            let client = connect(&endpoints);
            while !is_done.load(Ordering::Relaxed) {
                let number = written.load(Ordering::Relaxed);
                let is_stored = client.put(format!("k{number:08}"), value(number)).await.is_ok();
                written.fetch_add(is_stored.into(), Ordering::Relaxed);
            }
            Ok(())
        });
    };
    let rotate_and_kill = || {
        for round in 0..6 {
            key.prepend();
            wait_until("all members rotate", || {
                at(&cluster, &["encryption", "rotate", "--no-wait"]).code == Some(0)
            });
            let count = written.load(Ordering::Relaxed) + round * round * 10;
            wait_until("more is written", || written.load(Ordering::Relaxed) >= count);
            let name = format!("n{}", round % 3 + 1);
            send(cluster.node(&name).pid.unwrap(), Signal::KILL);
            wait_until("the node exits", || cluster.node(&name).pid.is_none());
            key.drop_former();
            cluster.dev(&["start", &name]).ok();
        }
        wait_until_encrypted(&cluster);
    };
    std::thread::scope(|scope| {
        scope.spawn(load);
        let rounds = scope.spawn(rotate_and_kill).join();
        is_done.store(true, Ordering::Relaxed);
        rounds.unwrap();
    });

    restart(&cluster, &key);
    let values = at(&cluster, &["get", "--prefix", "k", "--print-value-only"]).ok();
    let written = written.into_inner();
    assert!(written > 500 && values.lines().take(written).eq((0..written).map(value)));
    for name in ["n1", "n2", "n3"] {
        assert_eq!(files_with(&cluster.dir.join(name), MARKER), "");
        let log = fs::read_to_string(cluster.dir.join(format!("{name}.log"))).unwrap();
        assert!(!log.contains("damaged"), "{log}");
    }
}
