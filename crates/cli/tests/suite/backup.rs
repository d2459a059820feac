//! Tests saving backups from real processes and restoring clusters from them.

use crate::harness::{
    Cluster, Output, Running, command, directory, etcdctl, ports, run, send, text, wait_until,
};
use rustix::process::Signal;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Runs `program` against `endpoint` with the arguments `words`.
fn output(mut program: Command, endpoint: &str, words: &[&str]) -> Output {
    program.args(["--endpoints", endpoint]).args(words);
    program.output().expect("run command").into()
}

fn ours(endpoint: &str, words: &[&str]) -> Output {
    output(command(), endpoint, words)
}

/// Starts a cluster of `nodes` nodes, and writes one key twice and another key once.
fn filled(name: &str, nodes: usize) -> (Cluster, String) {
    let cluster = Cluster::up(name, nodes);
    let at = cluster.endpoints().remove(0);
    for (key, value) in [("greeting", "hello"), ("greeting", "hello again"), ("answer", "42")] {
        assert_eq!(ours(&at, &["put", key, value]).ok(), "OK\n");
    }
    (cluster, at)
}

fn home(name: &str) -> PathBuf {
    let home = directory(name);
    fs::create_dir_all(&home).expect("a directory");
    home
}

/// Restores a member from `file` and starts it. Returns the process and its client endpoint.
fn member(file: &Path, home: &Path, name: &str, all: &str, peer: &str) -> (Running, String) {
    let data = home.join(name);
    let words = [
        "--name",
        name,
        "--data-dir",
        text(&data),
        "--initial-cluster",
        all,
        "--initial-cluster-token",
        "restored",
        "--initial-advertise-peer-urls",
        peer,
    ];
    let restored =
        run(&[&["recover", "cluster", "--bump-revision=0", text(file)], &words[..]].concat()).ok();
    assert!(restored.starts_with("Restored "), "{restored}");
    let [port] = ports();
    let client = format!("http://127.0.0.1:{port}");
    let mut server = command();
    server.arg("server").args(words).args(["--listen-peer-urls", peer]);
    server.args(["--listen-client-urls", &client]).stderr(Stdio::null());
    (Running::start(server), format!("127.0.0.1:{port}"))
}

fn reads(endpoint: &str, words: &[&str], out: &str) {
    wait_until("the value can be read back", || ours(endpoint, words).out == out);
}

#[test]
#[ignore = "long"]
fn three_member_cluster_is_restored_from_one_backup() {
    let (cluster, at) = filled("backup-three", 3);
    let home = home("backup-three-home");
    let file = home.join("backup.snap");
    let saved = ours(&at, &["snapshot", "save", text(&file)]).ok();
    assert_eq!(saved, format!("Snapshot saved at {}\n", file.display()));
    assert!(!home.join("backup.snap.part").exists());
    let several = ours(&cluster.endpoints().join(","), &["ctl", "snapshot", "save", "nowhere"]);
    assert_eq!(several.code, Some(128), "{several:?}");
    drop(cluster);

    let peers = ports::<3>().map(|port| format!("http://127.0.0.1:{port}"));
    let [a, b, c] = &peers;
    let all = format!("a={a},b={b},c={c}");
    let members: Vec<(Running, String)> = ["a", "b", "c"]
        .iter()
        .zip(&peers)
        .map(|(name, peer)| member(&file, &home, name, &all, peer))
        .collect();
    for (_, endpoint) in &members {
        reads(endpoint, &["get", "greeting"], "greeting\nhello again\n");
        reads(endpoint, &["get", "greeting", "--rev", "2"], "greeting\nhello\n");
    }
    let (_, endpoint) = &members[1];
    let put = ours(endpoint, &["put", "answer", "43", "-w", "json"]).ok();
    assert!(put.contains("\"revision\":5"), "{put}");
}

#[test]
fn snapshot_status_prints_totals_and_corrupt_files_are_rejected() {
    let (_cluster, at) = filled("backup-status", 1);
    let home = home("backup-status-home");
    let file = home.join("backup.snap");
    ours(&at, &["snapshot", "save", text(&file)]).ok();
    let whole = fs::read(&file).expect("the file");
    let status = |words: &[&str]| run(&[&["snapshot", "status", text(&file)], words].concat());
    let simple = status(&[]).ok();
    let columns: Vec<&str> = simple.trim_end().split(", ").collect();
    assert_eq!((columns.len(), columns[1], columns[2]), (4, "4", "2"), "{simple}");
    let table = status(&["-w", "table"]).ok();
    assert!(table.contains("│ REVISION │ TOTAL KEYS │ TOTAL SIZE │"), "{table}");
    let json = status(&["-w", "json"]).ok();
    let size = whole.len();
    let end = format!("\"revision\":4,\"totalKey\":2,\"totalSize\":{size}}}\n");
    assert!(json.starts_with("{\"hash\":") && json.ends_with(&end), "{json}");

    let data = home.join("data");
    let restore =
        ["recover", "cluster", "--bump-revision=0", text(&file), "--data-dir", text(&data)];
    let rejected = |part: &str| {
        let output = run(&restore);
        assert_eq!((output.code, output.err.contains(part)), (Some(1), true), "{part}: {output:?}");
        assert!(!data.exists(), "{part}");
    };
    for (bytes, part) in [
        (&whole[..whole.len() - 1], "is truncated"),
        (&[&whole[..], &[0]].concat(), "has trailing data"),
        (&[&whole[..200], &[whole[200] ^ 1], &whole[201..]].concat(), "is damaged"),
        (&[7; 1000], "not a Trimaran or etcd snapshot"),
    ] {
        fs::write(&file, bytes).expect("write file");
        rejected(part);
        let output = status(&[]);
        assert_eq!((output.code, output.err.contains(part)), (Some(1), true), "{part}: {output:?}");
    }
}

#[test]
#[ignore = "needs etcdctl"]
fn backup_saved_by_etcdctl_is_restored() {
    let (_cluster, at) = filled("backup-etcdctl", 1);
    let home = home("backup-etcdctl-home");
    let file = home.join("backup.db");
    let saved = output(etcdctl(), &at, &["snapshot", "save", text(&file)]).ok();
    assert!(saved.contains("Snapshot saved at "), "{saved}");
    let status = run(&["snapshot", "status", text(&file)]).ok();
    assert!(status.contains(", 4, 2, "), "{status}");
    let [peer] = ports::<1>().map(|port| format!("http://127.0.0.1:{port}"));
    let (_server, endpoint) = member(&file, &home, "alone", &format!("alone={peer}"), &peer);
    reads(&endpoint, &["get", "answer"], "answer\n42\n");
}

/// Kills all nodes and restarts one. Its backup must contain the entries that it knows to be
/// committed, and must be marked as partial.
///
/// Regression test: the restarted node used to come up with an empty state.
#[test]
#[ignore = "needs etcdctl"]
fn member_without_a_quorum_saves_a_backup_marked_partial() {
    let (cluster, first) = filled("backup-survivor", 3);
    let at = cluster.node("n3").endpoint;
    let here = |key: &str| ours(&at, &["get", key, "--consistency", "s", "--print-value-only"]);
    // A node persists its commit index with the next log entry, so write a few more entries.
    for key in ["next", "last"] {
        ours(&first, &["put", key, "x"]).ok();
        wait_until("the key is replicated", || here(key).out == "x\n");
    }
    cluster.pids().into_iter().for_each(|pid| send(pid, Signal::KILL));
    wait_until("all nodes exit", || cluster.pids().is_empty());
    cluster.dev(&["start", "n3"]).ok();
    wait_until("the server responds", || here("greeting").code == Some(0));
    assert_eq!((here("greeting").out, here("answer").out), ("hello again\n".into(), "42\n".into()));

    let home = home("backup-survivor-home");
    let file = home.join("backup.snap");
    let saved = ours(&at, &["snapshot", "save", text(&file)]);
    assert_eq!(saved.code, Some(5), "{saved:?}");
    assert!(saved.out.starts_with("Partial snapshot saved at "), "{saved:?}");
    assert!(saved.err.contains("default up to revision "), "{saved:?}");
    let status = run(&["snapshot", "status", text(&file)]).ok();
    let columns: Vec<&str> = status.trim_end().split(", ").collect();
    let revision: u64 = columns[1].parse().expect("a revision");
    assert!((4..=6).contains(&revision) && columns[4].starts_with("partial"), "{status}");
    // etcdctl cannot mark a snapshot as partial, so its request is rejected.
    let file = home.join("backup.db");
    let rejected = output(etcdctl(), &at, &["snapshot", "save", text(&file)]);
    assert!(rejected.code != Some(0) && rejected.err.contains("no leader"), "{rejected:?}");
}

/// Regression test: a follower that had just restarted served an empty backup and reported it as
/// complete.
#[test]
fn just_restarted_follower_serves_a_complete_backup() {
    let (cluster, _) = filled("backup-started", 3);
    let leader = cluster.leader().name;
    let follower = cluster.ps().into_iter().find(|node| node.name != leader).expect("a follower");
    send(follower.pid.expect("node is running"), Signal::KILL);
    wait_until("the node exits", || cluster.node(&follower.name).pid.is_none());
    ours(&cluster.leader().endpoint, &["put", "late", "x"]).ok();
    let home = home("backup-started-home");
    let file = home.join("backup.snap");
    let starting = std::thread::scope(|scope| {
        let starting = scope.spawn(|| cluster.dev(&["start", &follower.name]));
        // Use the first successful response.
        let save = || ours(&follower.endpoint, &["snapshot", "save", text(&file)]);
        wait_until("the server responds", || save().code == Some(0));
        starting.join()
    });
    starting.expect("start node").ok();
    let status = run(&["snapshot", "status", text(&file)]).ok();
    assert!(status.contains(", 5, 3, "), "{status}");
}

/// Regression test: files left by an interrupted restore caused every retry to be rejected.
#[test]
fn interrupted_restore_can_be_retried() {
    let (_cluster, at) = filled("backup-interrupted", 1);
    let home = home("backup-interrupted-home");
    let file = home.join("backup.snap");
    let slow = home.join("slow");
    let data = home.join("data");
    ours(&at, &["snapshot", "save", text(&file)]).ok();
    // A restore starts by hashing the file, which takes a long time for this huge sparse file.
    fs::copy(&file, &slow).expect("a copy");
    fs::File::options()
        .write(true)
        .open(&slow)
        .and_then(|it| it.set_len(1 << 40))
        .expect("extend file");
    let restore = |file: &Path| {
        let mut restore = command();
        restore.args([
            "recover",
            "cluster",
            "--bump-revision=0",
            text(file),
            "--data-dir",
            text(&data),
        ]);
        restore.args(["--initial-cluster-token", "restored"]);
        restore
    };
    let mut interrupted = Running::start(restore(&slow));
    let marker = data.join("member/snap/db/.unfinished-restore");
    wait_until("the restore starts", || marker.exists());
    let second = Output::from(restore(&file).output().expect("run command"));
    assert!(second.code == Some(1) && second.err.contains("in use"), "{second:?}");
    interrupted.child.kill().expect("kill process");
    interrupted.wait();
    assert!(marker.exists());
    let mut server = command();
    server.args([
        "server",
        "--listen-client-urls",
        "http://127.0.0.1:0",
        "--data-dir",
        text(&data),
    ]);
    let empty = Output::from(server.output().expect("run command"));
    assert!(empty.code == Some(1) && empty.err.contains("Run the restore again"), "{empty:?}");
    let output = Output::from(restore(&file).output().expect("run command")).ok();
    assert!(output.starts_with("Restored revision 4 with 2 keys to "), "{output}");
    assert!(!marker.exists());

    fs::remove_file(&slow).expect("remove file");
    assert!(Command::new("mkfifo").arg(&slow).status().expect("mkfifo runs").success());
    assert!(
        Output::from(restore(&slow).output().expect("run command")).err.contains("regular file")
    );
    let output = ours(&at, &["snapshot", "save", text(&slow)]);
    assert!(
        output.code == Some(128) && fs::metadata(&slow).is_ok_and(|it| !it.is_file()),
        "{output:?}"
    );

    // A completed restore may be in use, so it must not be overwritten.
    let output = Output::from(restore(&file).output().expect("run command"));
    assert!(output.code == Some(1) && data.join("member/snap/db/node.id").exists(), "{output:?}");
}

/// Returns all keys of a keyspace, followed by each key as of its create revision.
fn all_of(endpoint: &str, keyspace: &str) -> String {
    let all = ours(endpoint, &["--keyspace", keyspace, "get", "--prefix", ""]).ok();
    let firsts = (0..12).map(|number| {
        let key = format!("key{number}");
        let request = ["--keyspace", keyspace, "get", &key, "-w", "json"];
        let json = ours(endpoint, &request).ok();
        let created = json.split("\"create_revision\":").nth(1).expect("a revision");
        let created = created.split(',').next().expect("a number");
        ours(endpoint, &["--keyspace", keyspace, "get", &key, "--rev", created]).ok()
    });
    firsts.fold(all, |all, first| all + &first)
}

#[test]
#[ignore = "long"]
fn all_keyspaces_are_saved_and_restored_with_one_command_each() {
    let (cluster, at) = filled("backup-all", 3);
    for (name, shards) in [("orders", "4"), ("users", "1")] {
        ours(&at, &["keyspace", "create", name, "--shards", shards]).ok();
        for value in ["first", "second"] {
            for number in 0..12 {
                let key = format!("key{number}");
                assert_eq!(ours(&at, &["--keyspace", name, "put", &key, value]).ok(), "OK\n");
            }
        }
    }
    let grant = ["--keyspace", "orders", "ctl", "lease", "grant", "600", "-w", "json"];
    let lease = ours(&at, &grant).ok();
    let lease = lease.split("\"ID\":").nth(1).and_then(|rest| rest.split(',').next());
    let lease = format!("{:x}", lease.and_then(|id| id.parse::<u64>().ok()).expect("an id"));
    ours(&at, &["--keyspace", "orders", "put", "hangs", "x", "--lease", &lease]).ok();
    let home = home("backup-all-home");
    let file = home.join("all.snap");
    let one = home.join("users.snap");
    ours(&at, &["snapshot", "save", text(&file)]).ok();
    ours(&at, &["--keyspace", "users", "snapshot", "save", text(&one)]).ok();
    let before = ["orders", "users"].map(|name| all_of(&at, name));
    let rows = |file: &Path| {
        let status = run(&["snapshot", "status", text(file)]).ok();
        let row = |line: &str| {
            let cells: Vec<&str> = line.split(", ").collect();
            // The columns are keyspace, shard, revision and key count.
            [0, 1, 3, 5].map(|at| cells[at].to_owned())
        };
        status.lines().map(row).collect::<Vec<_>>()
    };
    let saved = rows(&file);
    assert_eq!((saved.len(), rows(&one).len()), (6, 1), "{saved:?}");
    assert_eq!(saved[0], ["default", "0", "4", "2"]);
    let whole = fs::read(&file).expect("the file");
    let cut = home.join("cut.snap");
    fs::write(&cut, &whole[..whole.len() - 112]).expect("write file");
    assert_eq!(
        run(&["snapshot", "status", text(&cut)]).code,
        Some(1),
        "a truncated backup should be rejected"
    );
    drop(cluster);

    let peers = ports::<2>().map(|port| format!("http://127.0.0.1:{port}"));
    let [a, b] = &peers;
    let all = format!("a={a},b={b}");
    let _a = member(&file, &home, "a", &all, a);
    let (_b, at) = member(&file, &home, "b", &all, b);
    reads(&at, &["get", "greeting"], "greeting\nhello again\n");
    assert_eq!(["orders", "users"].map(|name| all_of(&at, name)), before);
    let left =
        ours(&at, &["--keyspace", "orders", "ctl", "lease", "timetolive", &lease, "--keys"]).ok();
    assert!(left.contains("granted with TTL(600s)") && left.contains("hangs"), "{left}");
    let again = home.join("again.snap");
    ours(&at, &["snapshot", "save", text(&again)]).ok();
    assert_eq!(rows(&again), saved);

    // Restore a single keyspace.
    let [peer] = ports::<1>().map(|port| format!("http://127.0.0.1:{port}"));
    let (_c, at) = member(&one, &home, "c", &format!("c={peer}"), &peer);
    wait_until("the server accepts requests", || ours(&at, &["get", "greeting"]).code == Some(0));
    assert_eq!(
        (all_of(&at, "users"), ours(&at, &["get", "greeting"]).ok()),
        (before[1].clone(), String::new())
    );
}

/// Regression test: if one shard was unavailable, no file was written at all, and the error
/// suggested running `trimaran dev`.
#[test]
#[ignore = "long"]
fn incomplete_backup_saves_available_shards_and_names_missing_ones() {
    let (cluster, at) = filled("backup-missing", 3);
    ours(&at, &["keyspace", "create", "orders", "--shards", "3", "--replicas", "1"]).ok();
    for number in 0..12 {
        ours(&at, &["--keyspace", "orders", "put", &format!("key{number}"), "x"]).ok();
    }
    let home = home("backup-missing-home");
    let file = home.join("all.snap");
    let incomplete = home.join("all.snap.incomplete");
    ours(&at, &["snapshot", "save", text(&file)]).ok();
    let whole = fs::read(&file).expect("the file");
    let whole_rows = run(&["snapshot", "status", text(&file)]).ok();
    send(cluster.node("n3").pid.expect("node is running"), Signal::KILL);
    wait_until("the remaining nodes accept writes", || {
        cluster.pids().len() == 2 && ours(&at, &["put", "k", "v"]).code == Some(0)
    });

    let saved = ours(&at, &["snapshot", "save", text(&file)]);
    assert_eq!(
        saved.out,
        format!("Incomplete snapshot saved at {}\n", incomplete.display()),
        "{saved:?}"
    );
    assert!(saved.code == Some(5) && !saved.err.contains("trimaran dev"), "{saved:?}");
    assert!(
        fs::read(&file).expect("the file") == whole,
        "the existing backup has the only copy of a shard"
    );
    let status = run(&["snapshot", "status", text(&incomplete)]);
    assert_eq!((status.code, status.out.lines().count()), (Some(5), 3), "{status:?}");
    let lost =
        (0..3).find(|it| !status.out.contains(&format!("orders, {it}, "))).expect("a lost shard");
    let is_missing = format!("is missing shard {lost} of orders");
    assert!(
        saved.err.contains(&is_missing) && status.err.contains(&is_missing),
        "{saved:?} {status:?}"
    );
    drop(cluster);

    let data = home.join("data");
    let new = ["--data-dir", text(&data), "--initial-cluster-token", "restored"];
    let restore =
        [&["recover", "cluster", "--bump-revision=0", text(&incomplete)][..], &new].concat();
    let rejected = run(&restore);
    assert!(
        rejected.code == Some(1) && rejected.err.contains(&is_missing) && !data.exists(),
        "{rejected:?}"
    );
    run(&[&restore[..], &["--allow-missing-shards"]].concat()).ok();
    let [at] = ports().map(|port| format!("http://127.0.0.1:{port}"));
    let mut server = command();
    server.arg("server").args(new).args(["--listen-client-urls", &at]).stderr(Stdio::null());
    let _server = Running::start(server);
    let row = whole_rows.lines().find(|row| row.starts_with(&format!("orders, {lost}, ")));
    let lost_keys: usize =
        row.and_then(|row| row.split(", ").nth(5)?.parse().ok()).expect("a count");
    let keys =
        || ours(&at, &["--keyspace", "orders", "get", "--prefix", "key"]).out.lines().count() / 2;
    wait_until("the other shards are read", || keys() == 12 - lost_keys);
    for number in 0..12 {
        ours(&at, &["--keyspace", "orders", "put", &format!("key{number}"), "y"]).ok();
    }
    assert_eq!(keys(), 12);
}

/// Regression test: a backup from a partitioned member overwrote a good backup with older data.
#[test]
#[ignore = "long"]
fn a_partial_backup_does_not_overwrite_an_existing_file() {
    let cluster = Cluster::relayed("backup-cut-off", 3, &[]);
    let home = home("backup-cut-off-home");
    let file = home.join("all.snap");
    let beside = home.join("all.snap.incomplete");
    let save = |node| ours(&cluster.node(node).endpoint, &["snapshot", "save", text(&file)]);
    save("n3").ok();
    cluster.dev(&["partition", "n3"]).ok();
    let put = || ours(&cluster.node("n1").endpoint, &["put", "k", "new"]);
    wait_until("the remaining nodes accept writes", || put().code == Some(0));
    save("n1").ok();
    let good = fs::read(&file).expect("the file");

    let mut partial = save("n3");
    wait_until("a partial backup is saved", || {
        partial.code == Some(5) || {
            partial = save("n3");
            false
        }
    });
    assert!(fs::read(&file).expect("the file") == good, "{partial:?}");
    assert_eq!(partial.out, format!("Partial snapshot saved at {}\n", beside.display()));
    fs::copy(&file, &beside).expect("a copy");
    let discarded = save("n3");
    assert!(discarded.code == Some(5) && discarded.err.contains("nothing was saved"));
    assert!([&file, &beside].iter().all(|it| fs::read(it).expect("the file") == good));
    assert!(!home.join("all.snap.part").exists());
}

/// Regression test: a second `snapshot save` replaced the temporary file of the first, which then
/// renamed the unfinished file to the final name.
#[test]
fn a_save_does_not_touch_the_temporary_file_of_a_concurrent_save() {
    let (_cluster, at) = filled("backup-twice", 1);
    let home = home("backup-twice-home");
    let file = home.join("all.snap");
    let running = fs::File::create(home.join("all.snap.part")).expect("a file");
    running.lock().expect("a lock");
    let second = ours(&at, &["snapshot", "save", text(&file)]);
    assert!(second.code == Some(1) && second.err.contains("another command"), "{second:?}");
    running.unlock().expect("unlock file");
    ours(&at, &["snapshot", "save", text(&file)]).ok();
}

/// Regression test: the backup waited for the paused member again for every shard, and printed
/// nothing.
#[test]
#[ignore = "long"]
fn a_paused_member_is_reported_and_then_skipped() {
    let (cluster, at) = filled("backup-frozen", 3);
    ours(&at, &["keyspace", "create", "orders", "--shards", "12", "--replicas", "1"]).ok();
    let file = home("backup-frozen-home").join("all.snap");
    let frozen = cluster.node("n3").pid.expect("node is running");
    send(frozen, Signal::STOP);
    wait_until("the remaining nodes accept writes", || {
        ours(&at, &["put", "k", "v"]).code == Some(0)
    });
    let saved = run(&["--endpoints", &at, "snapshot", "save", text(&file)]);
    send(frozen, Signal::CONT);
    assert_eq!(saved.code, Some(5), "{saved:?}");
    assert_eq!(saved.err.matches("failed to fetch from").count(), 2, "{saved:?}");
}
