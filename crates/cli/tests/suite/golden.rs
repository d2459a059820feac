//! Tests that data written by each release stays readable.
//!
//! A fixture consists of an encrypted data directory and its backup. It contains large values,
//! users, a resharded keyspace and the agent's files. The fixtures for logs, entries and messages
//! are in the `node` crate.

use crate::as_etcd::words;
use crate::consul::{CONSUL, node, served};
use crate::harness::{Output, Running, directory, run, send, text, wait_until};
use rustix::process::Signal;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Returns a value that is large enough to be kept on disk instead of in memory.
fn large_value() -> String {
    "0123456789".repeat(200)
}

/// Returns the fixture directory for a release.
fn fixtures(release: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../../tests/golden/{release}/program"))
}

pub(crate) fn copy(from: &Path, to: &Path) {
    Output::from(Command::new("cp").arg("-r").args([from, to]).output().expect("cp runs")).ok();
}

fn cli(at: &str, line: &str) -> Output {
    let options = ["--endpoints", at, "--command-timeout=60s", "--user=root:secret"];
    run(&[&options, &words(line)[..]].concat())
}

fn key_flag(folder: &Path) -> String {
    format!("--encryption-key-file={}", text(&folder.join("key")))
}

/// Starts a node with the fixture's encryption key. Returns it with its client address.
fn start(folder: &Path, data: &Path, more: &[&str]) -> (Running, String) {
    node(data, &[&[CONSUL, "--bcrypt-cost=4", &key_flag(folder)], more].concat())
}

fn assert_data(at: &str) {
    let get = |line: &str| cli(at, &format!("{line} --print-value-only")).ok();
    assert_eq!(get("get large").trim_end(), large_value());
    assert_eq!(get("get last"), "in-the-log\n");
    assert_eq!(get("--keyspace orders get a"), "resharded\n");
    assert!(cli(at, "ctl lease list").ok().contains("found 1 leases"));
    assert!(cli(at, "ctl role get reader").ok().contains("large"));
    assert_eq!(served(at, "GET /v1/kv/k?raw", "").body, "v");
    run(&["--endpoints", at, "auth", "enable"]).ok();
    assert_eq!(get("get last"), "in-the-log\n");
}

fn make(folder: &Path) {
    let dir = directory("golden-make");
    fs::create_dir_all(folder).unwrap();
    run(&["encryption", "keygen", text(&folder.join("key"))]).ok();
    let small = ["--segment-bytes=65536", "--checkpoint-bytes=1"];
    let stop = |mut server: Running| {
        send(server.pid(), Signal::TERM);
        assert_eq!(server.wait(), Some(0));
    };
    let (server, at) = start(folder, &dir, &small);
    for line in [
        &format!("put large {}", large_value()),
        "ctl lease grant 9000000000",
        "ctl user add root:secret",
        "ctl user grant-role root root",
        "ctl role add reader",
        "ctl role grant-permission reader read large",
        "keyspace create orders --shards 2",
        "--keyspace orders put a resharded",
        "keyspace set orders --shards 3 --yes",
    ] {
        cli(&at, line).ok();
    }
    served(&at, "PUT /v1/kv/k", "v");
    served(&at, "PUT /v1/agent/service/register", r#"{"Name":"web","Check":{"TTL":"1h"}}"#);
    let has_values = |it: fs::DirEntry| it.file_name().to_string_lossy().contains("-values-");
    wait_until("the large value is stored in its own file", || {
        fs::read_dir(dir.join("member/snap/db")).unwrap().flatten().any(has_values)
    });
    stop(server);
    let (server, at) = start(folder, &dir, &small[..1]);
    cli(&at, "put last in-the-log").ok();
    cli(&at, &format!("snapshot save {}", text(&folder.join("backup")))).ok();
    stop(server);
    // The reserve file holds no data, and the node recreates it at startup.
    fs::remove_file(dir.join("member/snap/db/.reserve")).unwrap();
    copy(&dir, &folder.join("data"));
}

#[test]
#[ignore = "long"]
fn the_directory_of_release_0_1_is_migrated_only_with_consent() {
    assert_migrates("0.1");
}

#[test]
#[ignore = "long"]
fn the_directory_of_release_0_2_is_migrated_only_with_consent() {
    assert_migrates("0.2");
}

fn assert_migrates(release: &str) {
    let folder = &fixtures(release);
    let dir = copy_of(release);
    let data = dir.join("data");
    let rejected = run(&["server", "--data-dir", text(&data), CONSUL, &key_flag(folder)]);
    assert!(rejected.code == Some(1) && rejected.err.contains("MIGRATE_DATA"), "{rejected:?}");
    let diff =
        Command::new("diff").args(["-r", "-x.lock"]).args([&folder.join("data"), &data]).output();
    Output::from(diff.expect("diff runs")).ok();

    // Dropping the server kills it.
    let (server, at) = start(folder, &data, &["--migrate-data"]);
    assert!(cli(&at, "upgrade status").ok().starts_with("cluster version 4"));
    drop(server);
    assert_whole(folder, &dir);
}

#[test]
#[ignore = "long"]
fn the_encrypted_directory_and_the_backup_of_release_0_3_are_readable() {
    assert_readable("0.3");
}

/// Asserts that the fixture of a release is readable. With `MAKE_GOLDEN=1`, creates the fixture if
/// it is missing.
fn assert_readable(release: &str) {
    let folder = &fixtures(release);
    if std::env::var_os("MAKE_GOLDEN").is_some() && !folder.exists() {
        make(folder);
    }
    assert_whole(folder, &copy_of(release));
}

/// Returns a new directory that contains a copy of the fixture's `data`.
fn copy_of(release: &str) -> PathBuf {
    let dir = directory(&format!("golden-program-{release}"));
    fs::create_dir_all(&dir).unwrap();
    copy(&fixtures(release).join("data"), &dir.join("data"));
    dir
}

fn assert_whole(folder: &Path, dir: &Path) {
    let (_server, at) = start(folder, &dir.join("data"), &[]);
    assert!(served(&at, "GET /v1/agent/checks", "").body.contains("service:web"));
    assert_data(&at);
    assert_restorable(folder, dir);
}

fn assert_restorable(folder: &Path, dir: &Path) {
    let restored = dir.join("restored");
    run(&[
        "recover",
        "cluster",
        text(&folder.join("backup")),
        "--data-dir",
        text(&restored),
        &key_flag(folder),
    ])
    .ok();
    let (_server, at) = start(folder, &restored, &[]);
    assert_data(&at);
}
