//! Enables TLS and authentication on a running cluster and then rotates its certificates, all while
//! a client is writing.

use crate::harness::{Output, Running, command, directory, ports, run, send, text, wait_until};
use rustix::process::Signal;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

/// A node's client and peer addresses, with and without TLS.
struct Node {
    name: String,
    ports: [u16; 4],
    process: Option<Running>,
}

struct Cluster {
    dir: PathBuf,
    nodes: Vec<Node>,
}

/// The stages of the migration to TLS.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Plain,
    Both,
    Secure,
}

impl Cluster {
    fn new() -> Self {
        let dir = directory("secure-later");
        fs::create_dir_all(dir.join("certs")).expect("a directory");
        let node = |at: usize| Node { name: format!("n{}", at + 1), ports: ports(), process: None };
        Self { dir, nodes: (0..3).map(node).collect() }
    }

    fn urls(&self, scheme: &str, which: usize) -> Vec<String> {
        self.nodes.iter().map(|it| format!("{scheme}://127.0.0.1:{}", it.ports[which])).collect()
    }

    fn start(&mut self, at: usize, stage: Stage) {
        let plain = self.urls("http", 1);
        let secure = self.urls("https", 3);
        let names = self.nodes.iter().map(|it| &it.name);
        let all: Vec<String> =
            names.zip(&plain).map(|(name, url)| format!("{name}={url}")).collect();
        let dir = &self.dir;
        let certs = self.dir.join("certs");
        let name = self.nodes[at].name.clone();
        let lists = |plain: &str, secure: &str| match stage {
            Stage::Plain => plain.to_owned(),
            Stage::Both => format!("{plain},{secure}"),
            Stage::Secure => secure.to_owned(),
        };
        let clients = lists(&self.urls("http", 0)[at], &self.urls("https", 2)[at]);
        let mut program = command();
        program.args(["server", "--name", &name, "--data-dir", text(&dir.join(&name))]);
        program.arg(format!("--initial-cluster={}", all.join(",")));
        program.arg(format!("--listen-client-urls={clients}"));
        program.arg(format!("--advertise-client-urls={clients}"));
        program.arg(format!("--listen-peer-urls={}", lists(&plain[at], &secure[at])));
        program.arg(format!("--initial-advertise-peer-urls={}", plain[at]));
        if stage != Stage::Plain {
            for part in ["", "peer-"] {
                program.arg(format!("--{part}cert-file={}/{name}.crt", text(&certs)));
                program.arg(format!("--{part}key-file={}/{name}.key", text(&certs)));
                program.arg(format!("--{part}trusted-ca-file={}/ca.crt", text(&certs)));
            }
        }
        program.arg(format!("--audit-log={}/{name}.audit", text(dir)));
        program.arg("--audit-also=reads,writes");
        // Use a low bcrypt cost. Every command logs in, and hashing runs at low priority, so the
        // default cost takes seconds on a busy machine.
        program.arg("--bcrypt-cost=4");
        let log = dir.join(format!("{name}.log"));
        let log = fs::OpenOptions::new().create(true).append(true).open(log);
        program.stderr(log.expect("a log"));
        self.nodes[at].process = Some(Running::start(program));
    }

    /// Performs a graceful rolling restart.
    fn restart(&mut self, stage: Stage, client: &ClientTls) {
        for at in 0..self.nodes.len() {
            let mut process = self.nodes[at].process.take().expect("process is running");
            send(process.pid(), Signal::TERM);
            assert_eq!(process.wait(), Some(0));
            self.start(at, stage);
            let url = &self.urls("https", 2)[at];
            wait_until("the server accepts requests", || {
                client.call(url, &["get", "k"]).code == Some(0)
            });
        }
    }
}

/// The client's TLS settings: the CAs that it trusts, and the directory with its own certificate,
/// if any.
#[derive(Clone)]
struct ClientTls {
    trusted: PathBuf,
    own: Option<PathBuf>,
}

impl ClientTls {
    fn call(&self, endpoints: &str, words: &[&str]) -> Output {
        let mut program = command();
        if let Some(own) = &self.own {
            program.env("ETCDCTL_CACERT", &self.trusted);
            program.env("ETCDCTL_CERT", own.join("app.crt"));
            program.env("ETCDCTL_KEY", own.join("app.key"));
        }
        program.args(["--user", "root:hidden-word", "--endpoints", endpoints]).args(words);
        program.output().expect("run command").into()
    }
}

fn certs(dir: &Path, words: &[&str]) {
    run(&[&["certs", "--dir", text(dir)], words].concat()).ok();
}

/// Creates a CA, and issues certificates for all nodes and the application.
fn issue(dir: &Path) {
    certs(dir, &["init"]);
    ["n1", "n2", "n3"].iter().for_each(|name| certs(dir, &["node", name, "127.0.0.1"]));
    certs(dir, &["client", "app"]);
}

/// Replaces a file atomically, so that a node never reads a partial file.
fn replace(from: &Path, to: &Path) {
    let part = to.with_extension("part");
    fs::copy(from, &part).expect("copy file");
    fs::rename(&part, to).expect("a file");
}

/// Writes continuously until `over` is set. Returns the number of writes.
fn write(endpoints: &str, shown: &Mutex<ClientTls>, over: &AtomicBool) -> u64 {
    let mut times = 0;
    while !over.load(Ordering::Relaxed) {
        times += 1;
        let now = shown.lock().expect("lock poisoned").clone();
        now.call(endpoints, &["put", "k", &format!("hidden-{times}")]).ok();
    }
    times
}

/// Migrates the cluster from plaintext to TLS with authentication.
fn secure(cluster: &mut Cluster, shown: &Mutex<ClientTls>) {
    let plain = cluster.urls("http", 0).join(",");
    let certs = cluster.dir.join("certs");
    let set = |own: &Path, trusted: &str| {
        let trusted = own.join(trusted);
        let own = Some(own.to_owned());
        *shown.lock().expect("lock poisoned") = ClientTls { trusted, own };
    };
    issue(&certs);
    set(&certs, "ca.crt");
    let root = shown.lock().expect("lock poisoned").clone();
    cluster.restart(Stage::Both, &root);
    let members = root.call(&plain, &["ctl", "member", "list"]).ok();
    for line in members.lines() {
        let fields: Vec<&str> = line.split(", ").collect();
        let at = cluster.nodes.iter().position(|it| it.name == fields[2]).expect("a node");
        let url = format!("--peer-urls={}", cluster.urls("https", 3)[at]);
        root.call(&plain, &["member", "update", fields[0], &url]).ok();
    }
    root.call(&plain, &["ctl", "user", "add", "root:hidden-word"]).ok();
    root.call(&plain, &["auth", "enable"]).ok();
    cluster.restart(Stage::Secure, &root);
}

/// Rotates the CA and all certificates without restarting any node.
fn rotate(cluster: &Cluster, shown: &Mutex<ClientTls>) {
    let old = cluster.dir.join("certs");
    let new = cluster.dir.join("new");
    let urls = cluster.urls("https", 2);
    let of = |own: &Path, trusted: PathBuf| ClientTls { trusted, own: Some(own.to_owned()) };
    let all = |what: &str, holds: &dyn Fn(&str) -> bool| {
        urls.iter().for_each(|url| wait_until(what, || holds(url)));
    };
    let serves = |client: &ClientTls, url: &str| client.call(url, &["get", "k"]).code == Some(0);
    issue(&new);
    let both = [old.join("ca.crt"), new.join("ca.crt")].map(|it| fs::read(it).expect("a file"));
    fs::write(new.join("both.crt"), both.concat()).expect("write file");
    replace(&new.join("both.crt"), &old.join("ca.crt"));
    let next = of(&new, new.join("both.crt"));
    all("it trusts the new authority", &|url| serves(&next, url));
    *shown.lock().expect("lock poisoned") = next;
    for name in ["n1", "n2", "n3"] {
        for kind in ["key", "crt"] {
            let file = format!("{name}.{kind}");
            replace(&new.join(&file), &old.join(&file));
        }
    }
    let next = of(&new, new.join("ca.crt"));
    all("it shows the new certificate", &|url| serves(&next, url));
    *shown.lock().expect("lock poisoned") = next;
    replace(&new.join("ca.crt"), &old.join("ca.crt"));
    let before = of(&old, new.join("ca.crt"));
    all("it refuses the old authority", &|url| !serves(&before, url));
}

#[test]
#[ignore = "long"]
fn enabling_tls_and_auth_and_rotating_certificates_fails_no_write() {
    let mut cluster = Cluster::new();
    (0..3).for_each(|at| cluster.start(at, Stage::Plain));
    let plain = cluster.urls("http", 0).join(",");
    let nothing = ClientTls { trusted: PathBuf::new(), own: None };
    wait_until("the server accepts requests", || {
        nothing.call(&plain, &["put", "k", "0"]).code == Some(0)
    });
    let endpoints = [cluster.urls("http", 0), cluster.urls("https", 2)].concat().join(",");
    let shown = Mutex::new(nothing);
    let over = AtomicBool::new(false);
    thread::scope(|scope| {
        let _over = Over(&over);
        let writer = scope.spawn(|| write(&endpoints, &shown, &over));
        secure(&mut cluster, &shown);
        rotate(&cluster, &shown);
        // Restart, to check that the nodes can connect using only the new certificates.
        let root = shown.lock().expect("lock poisoned").clone();
        cluster.restart(Stage::Secure, &root);
        over.store(true, Ordering::Relaxed);
        let times = writer.join().expect("no write failed");
        let last = root.call(&cluster.urls("https", 2).join(","), &["get", "k"]).ok();
        assert_eq!(last, format!("k\nhidden-{times}\n"));
    });
    cluster.nodes.clear();
    for name in ["n1", "n2", "n3"] {
        for kind in ["log", "audit"] {
            let text = fs::read_to_string(cluster.dir.join(format!("{name}.{kind}")));
            let text = text.expect("read file");
            // The logs must not contain values, passwords or tokens. A token is base64-encoded
            // JSON, so it starts with `eyJ`.
            assert!(!text.contains("hidden") && !text.contains("eyJ"), "{name}.{kind}");
            assert!(!text.contains("PRIVATE KEY"), "{name}.{kind}");
            let says = |part: &str| kind == "log" || text.contains(part);
            assert!(says("\"keys\":[\"k\"]") && says("\"user\":\"root\""), "{name}.{kind}");
        }
    }
}

/// Stops the writer when dropped, even if the test panics.
struct Over<'a>(&'a AtomicBool);

impl Drop for Over<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Starts a single-node cluster on this data directory.
pub(crate) fn alone(dir: &Path, name: &str, flags: &[&str]) -> (Running, String) {
    let [port] = ports().map(|port| format!("127.0.0.1:{port}"));
    let mut program = command();
    program.args(["server", "--data-dir", text(&dir.join(name)), "--initial-cluster-token", name]);
    program.arg("--bcrypt-cost=4");
    program.arg(format!("--listen-client-urls=http://{port}")).args(flags);
    program.stderr(fs::File::create(dir.join(format!("{name}.log"))).expect("a log"));
    (Running::start(program), port)
}

/// Otherwise, a restored cluster would either reject all writes or silently serve everyone.
#[test]
#[ignore = "long"]
fn full_backup_restores_users_and_a_restore_without_them_disables_auth() {
    let dir = directory("secure-restored");
    fs::create_dir_all(&dir).expect("a directory");
    fs::write(dir.join("password"), "old\n").expect("write file");
    let password = format!("--root-password-file={}", text(&dir.join("password")));
    let (server, at) = alone(&dir, "old", &[&password]);
    let call = |at: &str, user: &str, words: &[&str]| -> Output {
        let user: &[&str] = if user.is_empty() { &[] } else { &["--user", user] };
        run(&[&["--endpoints", at], user, words].concat())
    };
    wait_until("the server accepts requests", || {
        call(&at, "root:old", &["put", "k", "v"]).code == Some(0)
    });
    let backups = ["all", "default"].map(|name| dir.join(name));
    call(&at, "root:old", &["snapshot", "save", text(&backups[0])]).ok();
    let only = ["--keyspace", "default", "snapshot", "save", text(&backups[1])];
    call(&at, "root:old", &only).ok();
    for backup in &backups {
        let mode = fs::metadata(backup).expect("a backup").permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "the backup must only be readable by its owner");
    }
    drop(server);
    for (name, backup, flags, user) in [
        ("with", &backups[0], &[][..], "root:old"),
        ("without", &backups[0], &["--without-users"][..], ""),
        ("one", &backups[1], &[][..], "root:old"),
    ] {
        let data = dir.join(name);
        let restore =
            ["recover", "cluster", "--bump-revision=0", text(backup), "--data-dir", text(&data)];
        let restore = [&restore[..], &["--initial-cluster-token", name], flags].concat();
        let restored = run(&restore);
        let warned = restored.err.contains("the new one has none");
        assert_eq!((restored.code, warned), (Some(0), user.is_empty()), "{restored:?}");
        let (_server, at) = alone(&dir, name, &[]);
        wait_until("the server accepts requests", || {
            call(&at, user, &["put", "k", "w"]).code == Some(0)
        });
        let anybody = call(&at, "", &["get", "k"]);
        assert_eq!(anybody.code == Some(0), user.is_empty(), "{anybody:?}");
    }
}

/// A watch can stay open for months, during which authentication may be enabled and tokens may
/// expire.
#[test]
fn open_watch_authenticates_when_auth_is_enabled() {
    let dir = directory("secure-watch");
    fs::create_dir_all(&dir).expect("a directory");
    let audit = dir.join("audit");
    let flags = [format!("--audit-log={}", text(&audit)), "--audit-also=reads".to_owned()];
    let (_server, at) = alone(&dir, "node", &[&flags[0], &flags[1]]);
    let call = |words: &[&str]| run(&[&["--endpoints", &at, "--user", "root:pw"], words].concat());
    wait_until("the server accepts requests", || call(&["put", "k", "first"]).code == Some(0));
    call(&["ctl", "user", "add", "root:pw"]).ok();
    let mut watch = command();
    watch.args(["--endpoints", &at, "--user", "root:pw", "watch", "k", "--rev", "1"]);
    let mut watch = Running::start(watch);
    watch.until("first");
    call(&["auth", "enable"]).ok();
    wait_until("the watch is opened by root", || {
        let lines = fs::read_to_string(&audit).unwrap_or_default();
        lines.lines().any(|it| it.contains("\"Watch\"") && it.contains("\"user\":\"root\""))
    });
    call(&["put", "k", "second"]).ok();
    watch.until("second");
}

/// Regression test: responses larger than 4 KiB and writes with an unknown lease were not audited.
#[test]
fn large_reads_and_failed_writes_are_audited() {
    let dir = directory("secure-audit");
    fs::create_dir_all(&dir).expect("a directory");
    let audit = dir.join("audit");
    let flag = format!("--audit-log={}", text(&audit));
    let (_server, at) = alone(&dir, "node", &[&flag, "--audit-also=reads,writes"]);
    let call = |words: &[&str]| run(&[&["--endpoints", &at], words].concat());
    wait_until("the server accepts requests", || {
        call(&["put", "large", &"v".repeat(10_000)]).code == Some(0)
    });
    call(&["get", "large"]).ok();
    assert_ne!(call(&["put", "leased", "v", "--lease", "1234"]).code, Some(0));
    // Requests rejected by the state machine used to be logged as "ok".
    call(&["keyspace", "create", "twice"]).ok();
    for words in [
        "ctl user delete nobody",
        "member remove 1234",
        "ctl compaction 999",
        "keyspace create twice",
    ] {
        assert_ne!(call(&Vec::from_iter(words.split(' '))).code, Some(0), "{words}");
    }
    for parts in [
        ["\"Read\"", "\"large\"", "\"ok\""],
        ["Put", "\"leased\"", "lease not found"],
        ["DeleteUser", "nobody", "user name not found"],
        ["RemoveMember", "1234", "member not found"],
        ["Compact", "result", "future revision"],
        ["CreateKeyspace", "twice", "with this name already exists"],
    ] {
        wait_until("the request is audited", || {
            let lines = fs::read_to_string(&audit).unwrap_or_default();
            lines.lines().any(|line| parts.iter().all(|part| line.contains(part)))
        });
    }
}
