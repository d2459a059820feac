//! Tests the binary as a replacement for `etcdctl` and `etcdutl` 3.7, against fixed expected
//! output. The `compare` tests check it against the real tools.

use crate::as_etcd::{called, etcd, words};
use crate::harness::{Output, Running, directory, output, ports, send};
use crate::scenes::block_on;
use crate::tls::logged;
use rustix::process::Signal;
use std::fs;
use std::path::{Path, PathBuf};

/// A node whose data directory is `a.etcd`.
struct Node {
    server: Running,
    dir: PathBuf,
    port: u16,
}

impl Node {
    fn start(name: &str) -> Self {
        let dir = directory(name);
        let [port] = ports();
        let flags = format!(
            "--listen-client-urls http://127.0.0.1:{port} --listen-peer-urls http://127.0.0.1:0 --bcrypt-cost 4"
        );
        let (server, log) = etcd(&dir, "a", &flags);
        logged(&log, "ready to serve client requests");
        Self { server, dir, port }
    }

    /// Runs `etcdctl` against this node, using an endpoint without a host.
    fn ctl(&self, line: &str) -> Output {
        tool("etcdctl", &self.dir, &format!("--endpoints=:{} {line}", self.port))
    }
}

fn tool(name: &str, dir: &Path, line: &str) -> Output {
    output(called(name, dir), &words(line))
}

#[test]
fn flags_are_accepted_in_every_form_and_position() {
    let node = Node::start("tools-flags");
    node.ctl("put k 1").ok();
    node.ctl("put k2 2").ok();
    for (line, out) in [
        ("--consistency s get k", "k\n1\n"),
        ("--dial-timeout=0s get k", "k\n1\n"),
        ("--user= --prefix=T --limit 0x1 get k", "k\n1\n"),
        ("get k --prefix --prefix=0 --stream", "k\n1\n"),
        ("get k --prefix --min-mod-rev 3", "k2\n2\n"),
        ("get k --prefix --max-create-rev 2 --limit -1", "k\n1\n"),
        ("del x y --range", "0\n"),
        ("lock l echo held --ttl 5 -- -x", "held -x\n"),
    ] {
        assert_eq!(node.ctl(line).ok(), out, "{line}");
    }
    assert!(node.ctl("--dial-timeout=0s --consistency s member list").ok().contains("started, a,"));
    assert!(node.ctl("--max-request-bytes 5 put k value").err.contains("(10 vs. 5)"));
    assert_eq!(node.ctl("--max-recv-bytes 5 get k").code, Some(1));
    let debug = node.ctl("--debug --user u:secret get k");
    assert!(
        debug.err.contains("ETCDCTL_DIAL_TIMEOUT=2s\n") && !debug.err.contains("secret"),
        "{debug:?}"
    );
    assert_eq!(debug.ok(), "k\n1\n");
    assert_eq!(node.ctl("txn -i=false").err, "Error: EOF\n");
    let endpoints = format!("--endpoints=:{}", node.port);
    let locked = tool("trimaran", &node.dir, &format!("{endpoints} lock l echo -d= -w=5"));
    assert_eq!(locked.ok(), "-d= -w=5\n", "the arguments of the command were rewritten");
    assert!(node.ctl("options").ok().contains("--endpoints"));
    assert!(node.ctl("completion bash").ok().contains("_etcdctl"));
}

#[test]
fn responses_are_printed_like_etcdctl_3_7() {
    let node = Node::start("tools-formats");
    node.ctl("put k v").ok();
    let add = "member add b --learner --peer-urls http://127.0.0.1:1";
    assert_eq!(node.ctl(&format!("{add} -w fields")).code, Some(4));
    let json =
        |line: &str| serde_json::from_str::<serde_json::Value>(&node.ctl(line).ok()).expect(line);
    let added = json(&format!("{add} -w json"));
    assert_eq!(added["member"]["peerURLs"][0], "http://127.0.0.1:1");
    let id = format!("{:x}", added["member"]["ID"].as_u64().expect("an id"));
    let members = json("member list -w json --hex");
    assert!(members["members"].as_array().expect("a list").iter().any(|it| it["ID"] == id));
    assert_eq!(json("endpoint status -w json")[0]["Status"]["storageVersion"], "3.7.0");
    assert!(node.ctl("endpoint hashkv").ok().ends_with(", 2\n"));
    assert!(node.ctl("get k -w protobuf").ok().ends_with("\x2a\x01v\x20\x01"));
    assert_eq!(node.ctl("endpoint status -w protobuf").code, Some(4));
    assert_eq!(
        node.ctl("snapshot save s.db").ok(),
        "Snapshot saved at s.db\nServer version 3.7.0\n"
    );
    assert!(tool("etcdutl", &node.dir, "snapshot status s.db").ok().ends_with(", 3.6.0\n"));
}

#[test]
fn a_token_can_be_used_instead_of_a_user() {
    let node = Node::start("tools-token");
    node.ctl("user add root:secret").ok();
    node.ctl("auth enable").ok();
    block_on(async {
        let builder = client::Client::builder([format!("127.0.0.1:{}", node.port)]);
        let token = builder.user("root", "secret").build()?.auth_token().await?.expect("a token");
        assert_eq!(node.ctl(&format!("--auth-jwt-token {token} put k v")).ok(), "OK\n");
        Ok(())
    });
    assert!(node.ctl("--auth-jwt-token wrong get k").err.contains("invalid auth token"));
}

#[test]
fn etcdutl_succeeds_only_on_a_data_directory_that_is_not_in_use() {
    let mut node = Node::start("tools-defrag");
    fs::create_dir(node.dir.join("empty")).expect("a directory");
    for line in [
        "defrag",
        "defrag --data-dir missing",
        "defrag --data-dir empty",
        "defrag --data-dir a.etcd",
        "snapshot status missing",
        "snapshot restore missing --data-dir restored",
        "put k defrag",
    ] {
        assert_eq!(tool("etcdutl", &node.dir, line).code, Some(1), "{line}");
    }
    assert!(!node.dir.join("missing").exists());
    assert_eq!(node.dir.join("empty").read_dir().expect("read directory").count(), 0);
    send(node.server.pid(), Signal::TERM);
    node.server.wait();
    tool("etcdutl", &node.dir, "--data-dir a.etcd --timeout 1s defrag").ok();
}

#[test]
fn unsupported_commands_are_rejected_by_name() {
    let dir = directory("tools-refused");
    for (name, line) in [
        ("etcdctl", "make-mirror --prefix a 127.0.0.1:1"),
        ("etcdctl", "downgrade enable 3.6"),
        ("etcdutl", "migrate --data-dir a --target-version 3.6"),
        ("etcdutl", "hashkv a.db"),
    ] {
        let rejected = tool(name, &dir, line);
        let text = format!("`{}` is not supported", words(line)[0]);
        assert!(rejected.code == Some(4) && rejected.err.contains(&text), "{rejected:?}");
    }
}
