//! Tests `trimaran recover keys`.

use crate::harness::proxy::proxy;
use crate::harness::{Output, Running, TIMEOUT, command, directory, ports, run, text, wait_until};
use crate::secure::alone;
use client::Client;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use tokio::runtime::Runtime;

struct Store {
    _server: Running,
    at: String,
    dir: PathBuf,
}

impl Store {
    fn start(name: &str, flags: &[&str]) -> Self {
        let dir = directory(name);
        std::fs::create_dir_all(&dir).unwrap();
        let (server, at) = alone(&dir, name, flags);
        Self { _server: server, at, dir }.ready()
    }

    fn ready(self) -> Self {
        wait_until("the server accepts requests", || self.call("get k").code == Some(0));
        self
    }

    fn call(&self, line: &str) -> Output {
        let first = ["--endpoints", &self.at, "--command-timeout=60s"];
        run(&Vec::from_iter(first.into_iter().chain(line.split(' '))))
    }

    /// Runs a list of commands separated by semicolons.
    fn script(&self, lines: &str) {
        for line in lines.split("; ") {
            self.call(line).ok();
        }
    }

    /// Runs a command, and asserts its exit code and a substring of its output.
    #[track_caller]
    fn expect(&self, line: &str, code: i32, part: &str) {
        let output = self.call(line);
        let has_part = output.out.contains(part) || output.err.contains(part);
        assert!(output.code == Some(code) && has_part, "{line}: {output:?}");
    }

    fn pairs(&self) -> String {
        self.call("get k --prefix").ok().trim().replace('\n', " ")
    }

    fn lease(&self) -> String {
        self.call("ctl lease grant 3600").ok().split(' ').nth(1).unwrap().to_owned()
    }

    fn client(&self) -> Client {
        Client::builder([&self.at]).timeout(TIMEOUT).build().unwrap()
    }
}

fn keeps_later_changes(store: &Store) {
    store.script("put ka 1; put kb 1; put kc 1; put kd 1; put other 1; del k --prefix");
    store.script("put kb 2; put kc 2; del kc; put ke 2; put other 2");
    let listed = store.call("recover keys k --prefix --min-keys 2 -w json").ok();
    assert_eq!(
        serde_json::from_str::<Value>(&listed).unwrap(),
        json!({"shard": null, "revision": 7, "created": 0, "updated": 0, "deleted": 4, "first_key": "a2E="})
    );
    store.expect("recover keys k --prefix --to-revision 5", 1, "skip:deleted-later \"kc\"");
    assert_eq!(store.pairs(), "kb 2 ke 2");
    store.expect("recover keys k --prefix --to-revision 5 --yes", 5, "2 keys reverted, 3 skipped");
    assert_eq!(store.pairs(), "ka 1 kb 2 kd 1 ke 2");
    store.script("del ka");
    store.expect("recover keys k --prefix --to-revision 5 --yes", 5, "0 keys reverted, 4 skipped");
    for count in ["4 keys reverted", "0 keys reverted"] {
        store.expect("recover keys k --prefix --to-revision 5 --through 14 --yes", 0, count);
    }
    assert_eq!(store.pairs(), "ka 1 kb 1 kc 1 kd 1");
    store.expect("recover keys k --prefix --to-revision 99", 128, "in the future");
    store.expect(
        "recover keys k --prefix --to-revision 5 --through 99",
        128,
        "no greater than the latest",
    );
    store.expect("recover keys k --prefix --yes", 1, "--to-revision");
    store.script("ctl compaction 7");
    for revision in [5, 6] {
        store.expect(
            &format!("recover keys k --prefix --to-revision {revision}"),
            1,
            "--from-keyspace",
        );
    }
    store.expect("recover keys k --prefix", 0, "compacted up to revision 7");
}

#[test]
#[ignore = "long"]
fn a_revert_keeps_later_changes_even_when_repeated() {
    keeps_later_changes(&Store::start("revert-later", &[]));
}

#[test]
#[ignore = "needs etcd"]
fn a_revert_works_with_etcd() {
    let dir = directory("revert-etcd");
    let [at, peer] = ports().map(|port| format!("http://127.0.0.1:{port}"));
    let mut etcd = Command::new(std::env::var_os("TRIMARAN_ETCD").expect("TRIMARAN_ETCD is set"));
    etcd.args(["--data-dir", text(&dir), "--listen-peer-urls", &peer]).stderr(Stdio::null());
    etcd.args(["--listen-client-urls", &at, "--advertise-client-urls", &at]);
    let store = Store { _server: Running::start(etcd), at, dir }.ready();
    keeps_later_changes(&store);
    store.expect("recover keys k --prefix --from-keyspace before", 4, "etcd has no keyspaces");
}

#[test]
fn a_reverted_key_is_reattached_to_its_lease_or_reported() {
    let store = Store::start("revert-leases", &[]);
    let live = store.lease();
    let gone = store.lease();
    store.script(&format!(
        "put ka 1 --lease {live}; put kb 1 --lease {gone}; del k --prefix; ctl lease revoke {gone}"
    ));
    store.expect("recover keys k --prefix --to-revision 4", 0, "this range has not changed");
    store.expect("recover keys k --prefix --to-revision 3", 1, "skip:lease-gone \"kb\"");
    store.expect("recover keys k --prefix --to-revision 3 --yes", 5, "1 key reverted, 1 skipped");
    store.expect(&format!("ctl lease timetolive {live} --keys"), 0, "[ka]");
}

#[test]
fn a_revert_stays_within_the_server_limits() {
    let store = Store::start("revert-limits", &["--max-txn-ops=3", "--max-request-bytes=4000"]);
    Runtime::new().unwrap().block_on(async {
        let client = store.client();
        for number in 0..9 {
            client.put([b'k', 0xff, number], [number; 2_500]).await.unwrap();
        }
        client.put("k".repeat(2_500), "").await.unwrap();
    });
    store.script("del k --prefix");
    store.expect("recover keys k --prefix --to-revision 11", 1, r#"restore "k\xff\x00""#);
    store.expect("recover keys k --prefix --to-revision 11 --yes", 5, "9 keys reverted, 1 skipped");
    store.expect("recover keys k --prefix --to-revision 11 --yes", 5, "skip:too-large");
}

/// The command blocks while its output is not being read, which lets the test intervene partway
/// through.
#[test]
#[ignore = "long"]
fn a_large_revert_resumes_after_a_kill_and_keeps_a_concurrent_write() {
    let store = Store::start("revert-large", &[]);
    let key = |number: usize| format!("k{number:0500}");
    Runtime::new().unwrap().block_on(async {
        let client = store.client();
        for first in (0..10_100).step_by(100) {
            let mut txn = client.txn();
            for number in first..first + 100 {
                txn = txn.then(client.put(key(number), "old"));
            }
            txn.await.unwrap();
        }
    });
    store.script("del k --prefix");
    store.expect("recover keys k --prefix --limit 1 -w json", 0, "\"deleted\":10100");
    let start = |line: &str| {
        let mut program = command();
        program.args(["--endpoints", &store.at, "--command-timeout=60s"]).args(line.split(' '));
        let mut running = Running::start(program);
        assert_ne!(running.line(), "", "{line}");
        running
    };
    // A response larger than 4 MiB used to terminate a watch.
    drop(start("watch k --prefix --rev 103"));
    drop(start("recover keys k --prefix --to-revision 102 --yes"));
    let mut again = start("recover keys k --prefix --to-revision 102 --yes");
    store.script(&format!("put {} new", key(10_050)));
    again.until("reverted, 1 skipped");
    assert_eq!(again.wait(), Some(5));
    assert_eq!(store.pairs().matches("old").count(), 10_099);
}

#[test]
#[ignore = "long"]
fn compacted_keys_are_recovered_from_a_restored_keyspace() {
    let store = Store::start("revert-restored", &[]);
    let backup = store.dir.join("backup").display().to_string();
    store.script(&format!("put ka 1; put kb 1; put kc 1; snapshot save {backup}"));
    store.script("del ka; put kb bad; put kc 2; ctl compaction 7");
    store.script(&format!("recover keyspace default --from {backup} --as before"));
    store.expect(
        "recover keys k --prefix --from-keyspace before --to-revision 2",
        1,
        "recover from a backup instead",
    );
    store.expect(
        "recover keys k --prefix --from-keyspace before --yes",
        5,
        "intentionally deleted keys will also be restored",
    );
    assert_eq!(store.pairs(), "ka 1 kb bad kc 2");
    store.expect("recover keys k --prefix --from-keyspace before --through 6 --yes", 5, "replace");
    assert_eq!(store.pairs(), "ka 1 kb 1 kc 2");
    store.script("keyspace create other --shards 2");
    store.expect("recover keys k --prefix --from-keyspace other", 1, "sharded differently");
    store.expect(
        "recover keys k --prefix --from-keyspace default",
        128,
        "cannot also be the source",
    );
    store.expect("recover keys k --prefix --from-keyspace missing", 1, "keyspace list");
}

/// Regression test: leases expire in a restored copy because nothing renews them, so their keys
/// looked as if the mistake had created them.
#[test]
#[ignore = "long"]
fn changes_in_a_restored_copy_do_not_affect_a_revert() {
    let store = Store::start("revert-copy", &["--auto-compaction-retention=1s"]);
    let backup = store.dir.join("backup").display().to_string();
    let lease = store.call("ctl lease grant 5").ok().split(' ').nth(1).unwrap().to_owned();
    let mut renew = command();
    renew.args(["--endpoints", &store.at, "ctl", "lease", "keep-alive", &lease]);
    let _service = Running::start(renew);
    store.script(&format!("put ka 1; put kservice up --lease {lease}; snapshot save {backup}"));
    store.script(&format!("put ka bad; recover keyspace default --from {backup} --as before"));
    wait_until("the lease expires in the copy", || {
        store.call("--keyspace before get kservice").ok().is_empty()
    });
    // Once a later revision of the live keyspace has been compacted, the copy has had time to be
    // compacted too.
    for revision in [5, 6] {
        store.script("put other 1");
        let read = format!("get other --rev {}", revision - 1);
        wait_until("the history is compacted", || store.call(&read).code != Some(0));
    }
    let revert = "recover keys k --prefix --from-keyspace before --through 4";
    store.expect(&format!("{revert} --yes"), 0, "1 key reverted, 0 skipped");
    assert_eq!(store.pairs(), "ka 1 kservice up");
}

#[test]
#[ignore = "long"]
fn writes_to_a_sharded_copy_are_ignored_through_a_proxy() {
    let mut store = Store::start("revert-copy-shards", &[]);
    let backup = store.dir.join("backup").display().to_string();
    store.script("keyspace create orders --shards 3");
    let (_proxy, url) = proxy(&[format!("--endpoints={}", store.at), "--keyspace=orders".into()]);
    let server = std::mem::replace(&mut store.at, url.clone());
    store.script("put ka 1; put kb 1; put kc 1; put kd 1");
    store.at = server;
    store.script(&format!(
        "snapshot save {backup}; recover keyspace orders --from {backup} --as before"
    ));
    store
        .script("--keyspace before del ka; --keyspace before put kb 2; --keyspace before put ke 2");
    store.at = url;
    store.script("del k --prefix --each-shard");
    store.expect("recover keys ka --from-keyspace before --yes", 0, "1 key reverted, 0 skipped");
    store.expect(
        "recover keys k --prefix --from-keyspace before --yes",
        0,
        "3 keys reverted, 0 skipped",
    );
    assert_eq!(store.pairs(), "ka 1 kb 1 kc 1 kd 1");
}

/// Replacing a keyspace revokes its leases immediately, even if the keyspace is itself a restored
/// copy.
#[test]
#[ignore = "long"]
fn a_copy_that_was_restored_twice_still_has_its_leased_keys() {
    let store = Store::start("revert-copy-twice", &[]);
    let backup = store.dir.join("backup").display().to_string();
    let lease = store.lease();
    store.script(&format!("put ka 1 --lease {lease}; snapshot save {backup}; del ka"));
    let restore = format!("recover keyspace default --from {backup} --as before");
    store.script(&format!("{restore}; {restore} --lock-delay 1s --yes"));
    store.expect(
        "recover keys k --prefix --from-keyspace before --through 3 --yes",
        0,
        "1 key reverted",
    );
    store.expect(&format!("ctl lease timetolive {lease} --keys"), 0, "[ka]");
}

#[test]
#[ignore = "long"]
fn a_copy_that_no_longer_has_the_backup_revision_is_rejected() {
    let store = Store::start("revert-copy-compacted", &[]);
    let backup = store.dir.join("backup").display().to_string();
    store.script(&format!("put ka 1; put kb 1; put other 1; snapshot save {backup}; put ka bad"));
    store.script(&format!(
        "recover keyspace default --from {backup} --as before; keyspace create empty"
    ));
    // The last change before the compaction is a deletion outside the range.
    store.script("--keyspace before del kb");
    let deleted = store.call("--keyspace before del other -w json").ok();
    let revision = &serde_json::from_str::<Value>(&deleted).unwrap()["header"]["revision"];
    store.script(&format!("--keyspace before ctl compaction {revision} --physical"));
    for source in ["before", "empty"] {
        let revert = format!("recover keys k --prefix --from-keyspace {source} --through 5 --yes");
        store.expect(&revert, 1, "was not restored from a backup");
    }
    assert_eq!(store.pairs(), "ka bad kb 1");
}

#[test]
#[ignore = "long"]
fn changes_between_the_backup_and_the_mistake_are_kept() {
    let store = Store::start("revert-between", &[]);
    let backup = store.dir.join("backup").display().to_string();
    let lease = store.lease();
    store.script(&format!("put ka 1; put kb 1; put kc 1; put kd 1; snapshot save {backup}"));
    store.script(&format!("recover keyspace default --from {backup} --as before"));
    // These are revisions 6 to 9. The mistake is revisions 10 to 13.
    store.script(&format!("put ka 2; del kb; put ke 2; put kf 2 --lease {lease}"));
    store.script("put kc bad; del kd; put ke bad; put kg bad");
    let revert = "recover keys k --prefix --from-keyspace before --through 13";
    store.expect(revert, 1, "skip:leased \"kf\"");
    store.script("ctl compaction 13");
    let output = store.call(&format!("{revert} --to-revision 9 --yes"));
    for line in [
        "skip:written-earlier \"ka\"",
        "skip:not-in-source \"ke\"",
        "skip:written-earlier \"kf\"",
        "4 keys reverted, 3 skipped",
    ] {
        assert!(output.code == Some(5) && output.out.contains(line), "{line}: {output:?}");
    }
    assert_eq!(store.pairs(), "ka 2 kb 1 kc 1 kd 1 ke bad kf 2");
}

/// Regression test: the command restored the values from the backup, missed a key that was created
/// after the backup, and exited with code 0.
#[test]
#[ignore = "long"]
fn a_copy_older_than_the_last_good_revision_is_reported_as_incomplete() {
    for is_compacted in [false, true] {
        let store = Store::start(&format!("revert-older-{is_compacted}"), &[]);
        let backup = store.dir.join("backup").display().to_string();
        store.script(&format!("put ka old; put kb old; snapshot save {backup}"));
        store.script(&format!("recover keyspace default --from {backup} --as before"));
        store.script("put ka good; del kb; put kc good");
        store.script("put ka bad; put kb bad; del kc");
        let revert =
            "recover keys k --prefix --from-keyspace before --to-revision 6 --through 9 --yes";
        if is_compacted {
            store.script("ctl compaction 9");
            store.expect(revert, 5, "lose any changes made between the backup and the mistake");
        } else {
            store.expect(revert, 0, "3 keys reverted");
            assert_eq!(store.pairs(), "ka good kc good");
        }
    }
}

/// Regression test: the command found no differences and exited with code 0.
#[test]
#[ignore = "long"]
fn a_copy_that_contains_the_mistake_is_rejected() {
    let store = Store::start("revert-late", &[]);
    let backup = store.dir.join("backup").display().to_string();
    store.script(&format!("put ka good; put ka bad; snapshot save {backup}; ctl compaction 3"));
    store.script(&format!("recover keyspace default --from {backup} --as late"));
    for revisions in ["--to-revision 2 --through 3", "--through 3"] {
        let revert = format!("recover keys ka --from-keyspace late {revisions} --yes");
        store.expect(&revert, 1, "already contains the mistake");
    }
    store.script(&format!("recover keyspace default --from {backup} --as before --to-revision 2"));
    store.expect("recover keys ka --from-keyspace before --through 3 --yes", 0, "1 key reverted");
    assert_eq!(store.pairs(), "ka good");
}

#[test]
#[ignore = "long"]
fn shards_are_reverted_separately_or_together_through_a_proxy() {
    let mut store = Store::start("revert-shards", &[]);
    store.script("keyspace create orders --shards 3 --partition /");
    let (_proxy, url) = proxy(&[format!("--endpoints={}", store.at), "--keyspace=orders".into()]);
    store.at = url;
    for number in 0..8 {
        store.script(&format!("put k{number}/a 1; put k{number}/b 1"));
    }
    let before = store.pairs();
    store.expect("recover keys k --prefix --to-revision 2", 128, "one for each shard");
    store.expect("recover keys k --prefix --shard 3", 128, "no shard 3");
    for range in ["k --prefix", "k1/ --prefix", "k2/a"] {
        store.script(&format!("del {range} --each-shard"));
        for line in store.call(&format!("recover keys {range} --limit 1 -w json")).ok().lines() {
            let last: Value = serde_json::from_str(line).unwrap();
            let shard =
                last["shard"].as_u64().map(|it| format!(" --shard {it}")).unwrap_or_default();
            let revision = last["revision"].as_u64().unwrap() - 1;
            store.script(&format!("recover keys {range}{shard} --to-revision {revision} --yes"));
        }
        assert_eq!(store.pairs(), before, "{range}");
    }

    store.script("del k --prefix --each-shard");
    let listed = store.call("recover keys k --prefix");
    let revisions = word_after(&listed.err, "--dry-run --to-revision ");
    let revert = format!("recover keys k --prefix --yes --to-revision {revisions}");
    // An invalid revision for the last shard must not leave the other shards reverted.
    store.expect(&format!("{revert}000"), 128, "is in the future");
    store.expect(&format!("{revert} --through 99"), 128, "the same shards");
    store.expect(&format!("{revert} --shard 0"), 128, "cannot be combined");
    assert_eq!(store.pairs(), "");
    store.expect(&revert, 0, "16 keys reverted");
    store.expect(&revert, 0, "0 keys reverted");
    assert_eq!(store.pairs(), before);

    // The hint for --through must have the same form as --to-revision.
    store.script("put k1/a later");
    let preview = store.call(&revert.replace("--yes", "--dry-run"));
    let through = word_after(&preview.err, "The latest revision is ").trim_end_matches('.');
    let revert = format!("{revert} --through {through}");
    store.expect(&revert.replace("--yes", "--dry-run"), 0, "1 key");
}

fn word_after<'a>(text: &'a str, prefix: &str) -> &'a str {
    let (_, rest) = text.split_once(prefix).unwrap_or_else(|| panic!("{prefix} is not in {text}"));
    rest.split_whitespace().next().unwrap()
}

#[test]
#[ignore = "long"]
fn a_revert_only_needs_permissions_for_its_range() {
    let store = Store::start("revert-users", &[]);
    store.script(
        "put ka 1; put kb 1; del k --prefix; ctl user add root:pw; ctl user grant-role root root",
    );
    for right in ["read", "readwrite"] {
        store.script(&format!(
            "ctl role add {right}; ctl role grant-permission {right} {right} k --prefix"
        ));
        store.script(&format!("ctl user add {right}:pw; ctl user grant-role {right} {right}"));
    }
    store.script("auth enable");
    store.expect("recover keys k --prefix --to-revision 3 --user read:pw", 1, "2 keys to revert");
    store.expect(
        "recover keys k --prefix --to-revision 3 --user read:pw --yes",
        1,
        "permission denied",
    );
    store.expect(
        "recover keys k --prefix --to-revision 3 --user readwrite:pw --yes",
        0,
        "2 keys reverted",
    );
}
