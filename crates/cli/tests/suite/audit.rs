//! Tests that the audit log records successful and rejected changes, and that unauthenticated
//! callers cannot flood it.

use crate::encryption::KeyFile;
use crate::harness::{Output, Running, directory, run, text, wait_until};
use crate::readers::{call, connect, respond};
use crate::secure::alone;
use client::wire::request_op::Request as Op;
use client::wire::{PutRequest, RequestOp, TxnRequest};
use std::fs;
use std::path::PathBuf;
use std::time::Instant;
use tokio::runtime::Runtime;

/// A node with an audit log and two users: `root`, and `ann`, who may access keys with the prefix
/// `a`.
struct Audited {
    _server: Running,
    at: String,
    file: PathBuf,
}

impl Audited {
    fn start(name: &str, flags: &[&str]) -> Self {
        let dir = directory(name);
        fs::create_dir_all(&dir).expect("a directory");
        let file = dir.join("audit");
        let flag = format!("--audit-log={}", text(&file));
        let (server, at) = alone(&dir, "node", &[&[flag.as_str()], flags].concat());
        let node = Self { _server: server, at, file };
        wait_until("the server accepts requests", || node.call("root", "get k").code == Some(0));
        for words in [
            "ctl user add root:pw",
            "ctl user add ann:pw",
            "ctl role add a",
            "ctl role grant-permission a readwrite a --prefix",
            "ctl user grant-role ann a",
            "auth enable",
        ] {
            node.call("root", words).ok();
        }
        node
    }

    fn call(&self, user: &str, words: &str) -> Output {
        let flags =
            ["--endpoints", &self.at, "--command-timeout=60s", "--user", &format!("{user}:pw")];
        run(&[&flags[..], &Vec::from_iter(words.split(' '))].concat())
    }

    fn text(&self) -> String {
        fs::read_to_string(&self.file).unwrap_or_default()
    }

    /// Waits for the audit log to be flushed and returns its contents.
    fn flushed(&self, marker: &str) -> String {
        self.call("root", &format!("ctl role add {marker}")).ok();
        wait_until("the marker is logged", || self.text().contains(marker));
        self.text()
    }
}

fn has_line(log: &str, parts: &[&str]) -> bool {
    log.lines().any(|line| parts.iter().all(|part| line.contains(part)))
}

#[test]
#[ignore = "long"]
fn unreplicated_admin_operations_are_logged_with_their_result() {
    let node = Audited::start("audit-results", &[]);
    node.call("root", "ctl defrag").ok();
    assert_ne!(node.call("ann", "ctl defrag").code, Some(0));
    let key = KeyFile::new("audit-results");
    let encrypted = Audited::start("audit-rotation", &[&key.flag()]);
    key.prepend();
    key.drop_former();
    assert_ne!(encrypted.call("root", "encryption rotate").code, Some(0));
    let log = node.flushed("first") + &encrypted.flushed("second");
    assert!(has_line(&log, &["RotateKeys", "is still in use"]), "{log}");
    assert!(has_line(&log, &["Defragment", "root", "\"ok\""]), "{log}");
    assert!(has_line(&log, &["Defragment", "ann", "permission denied"]), "{log}");
}

#[test]
#[ignore = "long"]
fn keys_deleted_by_a_lease_revocation_are_logged() {
    let node = Audited::start("audit-lease", &["--audit-also=writes", "--audit-prefix=a/"]);
    node.call("root", "keyspace create wide --shards 4").ok();
    for (user, keyspace) in [("ann", "default"), ("root", "wide")] {
        let call = |words: &str| node.call(user, &format!("--keyspace {keyspace} {words}")).ok();
        let granted = call("ctl lease grant 600");
        let lease = granted.split(' ').nth(1).expect("an id");
        let keys = Vec::from_iter((0..20).map(|number| format!("a/{keyspace}{number}")));
        keys.iter().for_each(|key| drop(call(&format!("put {key} v --lease {lease}"))));
        call(&format!("ctl lease revoke {lease}"));
        let log = node.flushed(&format!("after-{keyspace}"));
        for key in keys {
            assert!(
                has_line(&log, &["LeaseRevoke", &format!("\"{key}\""), user, "\"ok\""]),
                "{key}"
            );
        }
    }
}

#[test]
fn the_target_of_a_rejected_change_is_logged() {
    let node = Audited::start("audit-target", &[]);
    for words in ["ctl user add mallory:pw", "ctl compaction 17", "ctl user get root", "ctl defrag"]
    {
        assert_ne!(node.call("ann", words).code, Some(0), "{words}");
    }
    // The denied write comes after forty permitted ones.
    let keys = (0..40).map(|number| format!("a{number}")).chain(["secret".to_owned()]);
    Runtime::new().expect("a runtime").block_on(async {
        let client = client::Client::builder([&node.at]).user("ann", "pw").build();
        let client = client.expect("an address");
        client.send(puts(keys)).await.expect_err("request should be rejected");
    });
    let log = node.flushed("marker");
    for target in ["AddUser mallory", "Compact 17", "ReadUsers root", "Defragment", "\"secret\""] {
        assert!(has_line(&log, &[target, "\"ann\"", "permission denied"]), "{target}: {log}");
    }
}

fn puts(keys: impl Iterator<Item = String>) -> TxnRequest {
    let put = |key: String| PutRequest { key: key.into(), ..Default::default() };
    let success = keys.map(|key| RequestOp { request: Some(Op::RequestPut(put(key))) }).collect();
    TxnRequest { success, ..Default::default() }
}

/// Regression test: 577 kB of unauthenticated requests produced 117 MB of audit log.
#[test]
fn unauthenticated_flood_neither_fills_the_audit_log_nor_hides_a_user() {
    let node = Audited::start("audit-flood", &[]);
    let before = node.text().len();
    let began = Instant::now();
    let txn = puts((0..16).map(|number| format!("{number}{}", "\u{1}".repeat(250))));
    Runtime::new().expect("a runtime").block_on(async {
        let mut client = connect(&node.at).await;
        for headers in [&[][..], &[("token", "forged")]].repeat(300) {
            let (code, _) = respond(call(&mut client, "/etcdserverpb.KV/Txn", headers, &txn)).await;
            assert_ne!(code, "0");
        }
    });
    assert_ne!(node.call("ann", "put secret v").code, Some(0));
    let log = node.flushed("marker");
    // Allow for the burst, one extra line, and the sustained rate.
    let allowed = (64 + 48 + began.elapsed().as_secs()) << 10;
    assert!(((log.len() - before) as u64) < allowed, "{} bytes", log.len() - before);
    assert!(has_line(&log, &["\"secret\"", "\"ann\""]) && log.contains("missing_before"));
}
