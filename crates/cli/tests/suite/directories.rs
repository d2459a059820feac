//! Tests data directories that contain unrelated files. The binary must never remove or replace a
//! file that it did not create.

use crate::as_etcd::{called, etcd, words};
use crate::harness::{Cluster, Output, command, directory, output, run, text, wait_until};
use crate::tls::logged;
use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::Command;

fn plant(dir: &Path, names: &[impl AsRef<Path>]) -> Vec<PathBuf> {
    let plant = |name| {
        let path = dir.join(name);
        fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
        fs::write(&path, "mine").expect("a file");
        path
    };
    names.iter().map(plant).collect()
}

fn assert_kept(files: &[PathBuf]) {
    for file in files {
        assert_eq!(fs::read_to_string(file).ok().as_deref(), Some("mine"), "{}", file.display());
    }
}

/// Regression test: startup deleted every dotfile, and `dev remove` deleted entire directories.
#[test]
fn a_node_and_dev_remove_only_their_own_files() {
    let cluster = Cluster { dir: directory("own-files") };
    let data = cluster.dir.join("n1");
    let names = [".env", ".git/HEAD", ".notes.new", "state-2024-01.json", "lost-keys.txt"];
    let mut files = plant(&data, &names);
    files.extend(plant(&data, &[OsStr::from_bytes(b"caf\xe9")]));
    files.extend(plant(&cluster.dir, &["certs/web.key", "n2.log"]));
    let leftover =
        plant(&data, &["member/snap/db/.node.id.new", "member/snap/db/.wal-0.floor.new"]);
    let rejected = cluster.dev(&["-d", "--ports", "auto", "-n", "2"]);
    assert!(rejected.code == Some(1) && rejected.err.contains("n2.log"), "{rejected:?}");
    cluster.dev(&["-d", "--ports", "auto", "-n", "1"]).ok();
    assert_kept(&files);
    assert!(leftover.iter().all(|file| !file.exists()));
    cluster.dev(&["stop"]).ok();
    cluster.dev(&["remove"]).ok();
    assert_kept(&files);
    assert_eq!(fs::read_dir(&data).expect("read directory").count(), names.len() + 1);
}

/// Regression test: the server bootstrapped an empty cluster in the etcd directory and reported
/// that it was ready.
#[test]
fn an_etcd_data_directory_is_rejected_and_left_unchanged() {
    let home = directory("of-etcd");
    let data = home.join("n1.etcd");
    let names = ["member/snap/db", "member/wal/0-0.wal", "fixtures/client/cert.pem"];
    let files = plant(&data, &names);
    let https = ["--auto-tls", "--listen-client-urls", "https://127.0.0.1:0"];
    for words in [
        &["server", "--data-dir", text(&data)][..],
        &[&["server", "--data-dir", text(&data)][..], &https].concat(),
        &["server", "--data-dir", text(&data.join("member/wal"))],
        // Use etcd's default directory, as happens when only the binary is replaced.
        &["server", "--name", "n1"],
        &["recover", "quorum", text(&data)],
    ] {
        let mut program = command();
        program.current_dir(&home).args(words).stderr(std::process::Stdio::piped());
        let mut child = program.stdout(std::process::Stdio::null()).spawn().expect("spawn process");
        let has_started = || {
            [&data, &home.join("n1.trimaran")]
                .iter()
                .any(|it| it.join("member/snap/db/node.id").exists())
        };
        wait_until("the server starts or exits", || {
            has_started() || child.try_wait().expect("a child").is_some()
        });
        let _ = child.kill();
        let output = Output::from(child.wait_with_output().expect("wait for child"));
        assert_eq!(output.code, Some(1), "{words:?}: {output:?}");
        assert!(output.err.contains("contains etcd data"), "{output:?}");
        assert_kept(&files);
        let count = |dir| fs::read_dir(dir).expect("read directory").count();
        assert_eq!((count(&home), count(&data)), (1, 2), "{words:?}");
    }
}

/// A mounted volume already exists, cannot be replaced, and contains `lost+found`.
#[test]
fn a_backup_is_restored_into_an_empty_volume() {
    use std::os::unix::fs::MetadataExt;
    let cluster = Cluster::up("volume", 1);
    let home = directory("volume-home");
    let file = home.join("backup.snap");
    let volume = home.join("volume");
    let mut files = plant(&home, &["volume/lost+found/17", "volume.part/.lock", "other.snap.part"]);
    let at = cluster.endpoints().remove(0);
    let save = |file: &Path| run(&["--endpoints", &at, "snapshot", "save", text(file)]);
    assert_eq!(
        save(&home.join("other.snap")).code,
        Some(1),
        "the destination is blocked by a file"
    );
    save(&file).ok();
    let inode = fs::metadata(&volume).expect("stat file").ino();
    let restore = |file: &Path| {
        let new = ["--data-dir", text(&volume), "--initial-cluster-token", "restored"];
        run(&[&["recover", "cluster", "--bump-revision=0", text(file)][..], &new].concat())
    };
    let whole = fs::read(&file).expect("the file");
    let cut = home.join("cut.snap");
    fs::write(&cut, &whole[..whole.len() - 1]).expect("write file");
    assert_eq!(restore(&cut).code, Some(1));
    assert_eq!(
        fs::read_dir(&volume).expect("read directory").count(),
        1,
        "a failed restore should leave no files"
    );
    restore(&file).ok();
    assert!(volume.join("member/snap/db/node.id").exists());
    assert_eq!(fs::metadata(&volume).expect("stat file").ino(), inode);
    files.extend(plant(&volume, &["member/snap/db/node.id"]));
    let again = restore(&file);
    assert!(again.code == Some(1) && again.err.contains("must be empty"), "{again:?}");
    assert_kept(&files);
}

/// Regression test: after each of these scripts, the node either served the newer data or started
/// with no data.
#[test]
#[ignore = "long"]
fn scripts_written_for_the_etcd_data_directory_work_or_fail_visibly() {
    let dir = directory("scripts");
    let flags =
        "--data-dir D --listen-client-urls unix://socket:0 --listen-peer-urls http://127.0.0.1:0";
    let ctl = |line: &str| {
        output(called("etcdctl", &dir), &words(&format!("--endpoints unix://socket:0 {line}")))
    };
    let shell = |line: &str| {
        let done =
            Command::new("sh").args(["-ec", line]).current_dir(&dir).output().expect("run command");
        done.status.success()
    };
    let rejection = |flags: &str| {
        let rejected = output(called("etcd", &dir), &words(flags));
        assert_eq!(rejected.code, Some(1), "{rejected:?}");
        rejected.err
    };
    let start = || {
        let (node, log) = etcd(&dir, "a", flags);
        logged(&log, "ready to serve");
        node
    };
    let node = start();
    ["put k saved", "snapshot save s.db", "put k later"]
        .into_iter()
        .for_each(|it| drop(ctl(it).ok()));
    drop(node);
    // Startup scripts wipe the directory if these subdirectories are missing.
    assert!(shell("test -d D/member/snap; test -d D/member/wal; cp -a D kept"));
    assert!(
        !shell("cp D/member/snap/db backup.db"),
        "copying `db` must fail, since it is not a backup"
    );
    for (script, expected) in [
        ("cp s.db D/member/snap/db", "does not restore it"),
        ("touch D/member/wal/0000000000000000-0000000000000000.wal", "does not restore it"),
        ("rm -r D/member/snap", "are missing, but member/wal"),
        ("rm -r D/member/snap/db; cp s.db D/member/snap/db", "contains etcd data"),
        ("rm -r D; cp -a kept/member/snap/db D", "data files are at the top level"),
    ] {
        assert!(shell(script), "{script}");
        assert!(rejection(flags).contains(expected), "{script}");
        assert!(shell("rm -r D; cp -a kept D"));
    }
    assert!(rejection("--data-dir D/member").contains("inside another data directory"));
    output(called("etcdutl", &dir), &words("snapshot restore s.db --data-dir r")).ok();
    for (script, expected) in [
        ("rm -rf D/member; mv r/member D/", "k\nsaved\n"),
        ("rm -rf D/member/wal/* D/member/snap/*", ""),
    ] {
        assert!(shell(script), "{script}");
        let _node = start();
        assert_eq!(ctl("get k").ok(), expected, "{script}");
    }
}
