//! Tests importing and exporting etcd snapshot files, revision bumps on restore, and scheduled
//! backups.

use crate::as_etcd::{called, etcd, words};
use crate::harness::{Cluster, Output, Running, command, directory, output, ports, run, text};
use crate::tls::logged;
use std::fs;
use std::path::Path;

/// A snapshot saved by etcd 3.7. It is at revision 6, compacted at revision 3, and contains a lease
/// and two users.
pub(crate) const SNAPSHOT: &[u8] = include_bytes!("../../../../tests/golden/etcd/3.7.db");

fn tool(name: &str, dir: &Path, line: &str) -> Output {
    output(called(name, dir), &words(line))
}

/// Starts the member that was restored under this name. Returns it with a function that runs client
/// commands.
fn start<'a>(dir: &'a Path, name: &str) -> (Running, impl Fn(&str) -> Output + use<'a>) {
    let [port] = ports();
    let (server, log) = etcd(
        dir,
        name,
        &format!(
            "--listen-client-urls http://127.0.0.1:{port} --listen-peer-urls http://127.0.0.1:0"
        ),
    );
    logged(&log, "ready to serve");
    (server, move |line: &str| {
        tool("etcdctl", dir, &format!("--endpoints 127.0.0.1:{port} --user root:secret {line}"))
    })
}

#[test]
#[ignore = "long"]
fn etcd_snapshot_survives_a_restore_and_save_round_trip() {
    let dir = directory("import-round");
    let utl = |line: &str| tool("etcdutl", &dir, line);
    utl("version").ok();
    fs::write(dir.join("first.db"), SNAPSHOT).expect("write file");
    assert_eq!(utl("snapshot status first.db").ok(), "7df372be, 6, 2, 20 kB, 3.7.0\n");
    let mut clusters = Vec::new();
    for (name, next) in [("first", "second"), ("second", "third")] {
        let restored =
            utl(&format!("--data-dir {name}.etcd snapshot restore {name}.db --name {name}"));
        assert!(
            restored.err.contains("--mark-compacted and a large --bump-revision"),
            "{restored:?}"
        );
        let printed = restored.ok();
        let (_, cluster) = printed.split_once("of the new cluster ").expect("cluster ID in output");
        clusters.push(cluster.to_owned());
        let (_server, ctl) = start(&dir, name);
        assert_eq!(
            ctl("get a --rev 3").ok() + &ctl("get gone --rev 4").ok() + &ctl("get gone").ok(),
            "a\n1\ngone\n1\n"
        );
        assert!(ctl("get a --rev 2").err.contains("has been compacted"));
        assert!(
            ctl("lease timetolive ff --keys=true --hex=false")
                .ok()
                .contains("attached keys([leased])")
        );
        assert_eq!(ctl("--user app:word get a").ok(), "a\n2\n");
        assert!(ctl("--user app:word put a 3").err.contains("permission denied"));
        ctl(&format!("snapshot save {next}.db")).ok();
    }
    assert_ne!(clusters[0], clusters[1]);
    assert!(
        utl("snapshot restore third.db --bump-revision 1000").err.contains("must be used together")
    );
    utl("snapshot restore third.db --name third --bump-revision 1000 --mark-compacted").ok();
    let (_server, ctl) = start(&dir, "third");
    assert!(ctl("put b 1 -w json").ok().contains(r#""revision":1007"#));
    assert!(ctl("watch a --rev 7").err.contains("compacted"));
}

#[test]
fn a_damaged_snapshot_is_rejected_and_leaves_no_files() {
    let dir = directory("import-damage");
    let import = |bytes: &[u8], flags: &str| {
        let mut import = called("trimaran", &dir);
        fs::write(dir.join("source"), bytes).expect("write file");
        import.args(["snapshot", "import", "source"]);
        output(import, &words(flags))
    };
    let mut flipped = SNAPSHOT.to_vec();
    flipped[10_000] ^= 1;
    let without_hash = &SNAPSHOT[..SNAPSHOT.len() - 32];
    for (bytes, flags) in [
        (&flipped[..], ""),
        (without_hash, ""),
        (&SNAPSHOT[..8192], "--skip-hash-check"),
        (b"text", ""),
    ] {
        let rejected = import(bytes, flags);
        assert_eq!(rejected.code, Some(1), "{rejected:?}");
        assert!(!dir.join("default.trimaran").exists(), "{rejected:?}");
    }
    assert!(import(without_hash, "--skip-hash-check").ok().contains("revision 6 with 2 keys"));
}

#[test]
fn a_schedule_keeps_the_newest_backups_and_deletes_nothing_else() {
    let cluster = Cluster::up("import-schedule", 1);
    let dir = cluster.dir.join("backups");
    let endpoints = format!("127.0.0.1:1,{}", cluster.endpoints()[0]);
    fs::create_dir(&dir).expect("a directory");
    let old = "backup-20200101T000000Z.snap";
    let others = ["backup-2020.snap", "backup-20200101T000000Z.db"];
    others.iter().chain([&old]).for_each(|name| fs::write(dir.join(name), "").expect("write file"));
    let schedule = ["snapshot", "schedule", text(&dir), "--keep=2"];
    assert_eq!(
        run(&[&schedule[..], &["--keep=1", "--endpoints=127.0.0.1:1"]].concat()).code,
        Some(2)
    );
    assert!(dir.join(old).exists());
    let mut command = command();
    command.args(schedule).args(["--every=1s", "--endpoints", &endpoints]);
    let mut running = Running::start(command);
    assert!(
        running.line().ends_with("old backups deleted: 0")
            && running.line().ends_with("old backups deleted: 1")
    );
    assert!(run(&schedule).err.contains("another schedule"));
    assert!(!dir.join(old).exists() && others.iter().all(|name| dir.join(name).exists()));
    drop(running);
    // A second cluster at a lower revision simulates this cluster after losing its disk.
    run(&["--endpoints", &endpoints, "put", "k", "v"]).ok();
    let newest = dir.join("backup-20210101T000000Z.snap");
    fs::remove_dir_all(&dir).and_then(|()| fs::create_dir(&dir)).expect("clear directory");
    run(&["--endpoints", &cluster.endpoints()[0], "snapshot", "save", text(&newest)]).ok();
    let empty = Cluster::up("import-emptied", 1);
    let after = run(&[&schedule[..], &["--keep=1", "--endpoints", &empty.endpoints()[0]]].concat());
    assert!(
        after.err.contains("has decreased") && newest.with_extension("snap.kept").exists(),
        "{after:?}"
    );
    fs::remove_dir_all(dir).expect("remove directory");
}

/// Regression test: the next run compared its backup only with the interrupted one, and deleted the
/// last good backup.
#[test]
fn a_schedule_killed_during_an_upload_keeps_the_last_backup_from_before_a_data_loss() {
    let cluster = Cluster::up("import-killed-upload", 1);
    let endpoint = &cluster.endpoints()[0];
    let call = |words: &[&str]| run(&[&["--endpoints", endpoint], words].concat());
    let last = cluster.dir.join("backups/backup-20210101T000000Z.snap");
    let dir = last.parent().expect("a directory");
    fs::create_dir(dir).expect("a directory");
    call(&["keyspace", "create", "orders", "--shards=1"]).ok();
    call(&["snapshot", "save", text(&last)]).ok();
    call(&["keyspace", "remove", "orders", "--yes"]).ok();
    let killed = call(&["snapshot", "schedule", text(dir), "--upload=: $1; kill -9 $PPID"]);
    assert_eq!(killed.code, None, "{killed:?}");
    assert!(last.with_extension("snap.kept").exists());
    fs::remove_dir_all(dir).expect("remove directory");
}

#[test]
fn a_schedule_keeps_the_last_backup_of_a_lost_keyspace_although_others_have_advanced() {
    let cluster = Cluster::up("import-lost-keyspace", 1);
    let endpoint = &cluster.endpoints()[0];
    let call = |words: &[&str]| run(&[&["--endpoints", endpoint], words].concat()).ok();
    let dir = cluster.dir.join("backups");
    fs::create_dir(&dir).expect("a directory");
    let last = dir.join("backup-20210101T000000Z.snap");
    call(&["keyspace", "create", "orders", "--shards=1"]);
    call(&["snapshot", "save", text(&last)]);
    call(&["keyspace", "remove", "orders", "--yes"]);
    (0..3).for_each(|_| drop(call(&["put", "k", "v"])));
    call(&["snapshot", "schedule", text(&dir), "--keep=1"]);
    assert!(last.with_extension("snap.kept").exists());
    fs::remove_dir_all(dir).expect("remove directory");
}
