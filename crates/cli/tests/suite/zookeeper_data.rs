//! Tests importing the ZooKeeper keyspace from ZooKeeper data files, and backing it up and
//! restoring it.

use crate::as_etcd::{called, words};
use crate::harness::zookeeper::{
    Client, EPHEMERAL, NO_AUTH, NO_NODE, PERSISTENT, SEQUENTIAL, string,
};
use crate::harness::{Output, Running, directory, output, ports, wait_until};
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

/// The golden ZooKeeper data. The tests in `recovery::zk` describe its contents. Its last zxid
/// is 42.
pub(crate) const GOLDEN: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/golden/zookeeper/version-2");
pub(crate) const FIRST_ZXID: i64 = 1 << 32;

pub(crate) fn trimaran(dir: &Path, line: &str) -> Output {
    output(called("trimaran", dir), &words(line))
}

pub(crate) fn serve(dir: &Path, flags: &str) -> Running {
    let mut command = called("trimaran", dir);
    command.arg("server").args(words(flags)).stderr(fs::File::create(dir.join("log")).unwrap());
    Running::start(command)
}

/// Copies the golden snapshots to `dir/data` and the logs to `dir/logs`, and writes the `zoo.cfg`.
pub(crate) fn install(dir: &Path, id: usize, lines: &str) {
    for file in fs::read_dir(GOLDEN).unwrap().map(Result::unwrap) {
        let is_log = file.file_name().to_string_lossy().starts_with("log");
        let to = dir.join(if is_log { "logs/version-2" } else { "data/version-2" });
        fs::create_dir_all(&to).unwrap();
        fs::copy(file.path(), to.join(file.file_name())).unwrap();
    }
    fs::write(dir.join("data/myid"), id.to_string()).unwrap();
    let common =
        "dataDir=data\ndataLogDir=logs\nclientPortAddress=127.0.0.1\nmaxSessionTimeout=600000";
    fs::write(dir.join("zoo.cfg"), format!("{common}\n{lines}")).unwrap();
}

#[test]
#[ignore = "long"]
fn three_members_serve_an_imported_zookeeper_tree() {
    let dir = directory("zookeeper-import");
    let clients = ports::<3>();
    let peers = ports::<3>();
    let etcd = ports::<3>();
    let mut servers = String::new();
    for (id, peer) in peers.iter().enumerate() {
        writeln!(servers, "server.{id}=127.0.0.1:{peer}:1").unwrap();
    }
    let _nodes = [0, 1, 2].map(|id| {
        let home = dir.join(id.to_string());
        install(&home, id, &format!("{servers}clientPort={}", clients[id]));
        if id == 2 {
            // Simulate a crash while a snapshot was being written.
            fs::write(home.join("data/version-2/snapshot.15"), "ZKSN").unwrap();
        }
        let imported = trimaran(&home, "snapshot import --zookeeper-config zoo.cfg");
        assert!(imported.err.contains("is 0x2a, and the tree matches"), "{imported:?}");
        assert!(imported.err.contains("ephemeral znodes (2) are not imported"), "{imported:?}");
        assert_eq!(imported.err.contains("Used an older snapshot"), id == 2);
        imported.ok();
        let listen = format!("--listen-client-urls http://127.0.0.1:{}", etcd[id]);
        serve(&home, &format!("--zookeeper-config zoo.cfg {listen}"))
    });
    for port in clients {
        let mut client = Client::connect(port, 42, None);
        // These are the values that ZooKeeper returned.
        let time = 1_798_369_942_884;
        assert_eq!(client.stat("/new/queue"), [26, 26, time, time, 0, 6, 0, 0, 0, 2, 40]);
        // ZooKeeper had a seventh child, which was ephemeral.
        assert_eq!(client.stat("/old")[4..], [1, 8, 0, 0, 3, 6, FIRST_ZXID]);
        assert!(client.get("/old").unwrap().starts_with(&string("two")));
        assert!(client.get("/new/null").unwrap().starts_with(&[0xff; 4]));
        let errors = ["/new/open", "/new/failed", "/old/secret"].map(|it| client.get(it).err());
        assert_eq!(errors, [NO_NODE, NO_NODE, NO_AUTH].map(Some));
        client.call(100, &[&[0; 4], &string("digest"), &string("user:password")]).unwrap();
        assert!(client.get("/old/secret").unwrap().starts_with(&string("hidden")));
    }
    let mut client = Client::connect(clients[0], 42, None);
    let created = client.create("/old/queue/item-", "", SEQUENTIAL).unwrap();
    assert_eq!(created, "/old/queue/item-0000000004");
    assert!(client.stat(&created)[0] > FIRST_ZXID);
}

#[test]
fn an_import_rejects_files_that_may_be_missing_writes_and_leaves_no_output() {
    let dir = directory("zookeeper-refused");
    install(&dir, 1, "clientPort=1");
    let rejected = |line: &str, why: &str| {
        let result = trimaran(&dir, line);
        assert!(result.code == Some(1) && result.err.contains(why), "{result:?}");
        assert!(!dir.join("data/trimaran").exists());
    };
    rejected("snapshot import data --zookeeper-config zoo.cfg", "no transaction logs");
    let log = fs::File::options().append(true).open(dir.join("logs/version-2/log.16")).unwrap();
    rejected("snapshot import --zookeeper-config zoo.cfg", "stop ZooKeeper");
    drop(log);
    // Create a new file, because a process that another test is spawning may have inherited a
    // descriptor for the old one.
    fs::remove_file(dir.join("logs/version-2/log.16")).unwrap();
    fs::copy(Path::new(GOLDEN).join("log.16"), dir.join("logs/version-2/log.16")).unwrap();
    fs::remove_file(dir.join("logs/version-2/log.1")).unwrap();
    fs::remove_file(dir.join("data/version-2/snapshot.15")).unwrap();
    rejected("snapshot import --zookeeper-config zoo.cfg", "after zxid 0x0 are missing");
}

#[test]
#[ignore = "long"]
fn restore_keeps_the_tree_and_a_revision_bump_admits_newer_zxids() {
    let dir = directory("zookeeper-restore");
    let [port, etcd] = ports();
    let start = |data: &str| {
        let flags = format!(
            "--data-dir {data} --listen-zookeeper-urls tcp://127.0.0.1:{port} --listen-client-urls \
             http://127.0.0.1:{etcd} --listen-peer-urls http://127.0.0.1:0 --zookeeper-max-session-timeout 600000"
        );
        serve(&dir, &flags)
    };
    let node = start("first");
    let mut old = Client::connect(port, 0, None);
    old.create("/kept", "", PERSISTENT).unwrap();
    old.create("/lock", "", EPHEMERAL).unwrap();
    let kept = old.get("/kept");
    trimaran(&dir, &format!("--endpoints 127.0.0.1:{etcd} snapshot save backup.snap")).ok();
    let saved_at = old.zxid;
    (0..10).for_each(|_| drop(old.create("/lost-", "", SEQUENTIAL).unwrap()));
    drop(node);

    trimaran(&dir, "recover cluster --bump-revision=0 backup.snap --data-dir plain").ok();
    let node = start("plain");
    let mut resumed = Client::connect(port, saved_at, Some(&old.session));
    assert_eq!((resumed.get("/kept"), resumed.get("/lock").err()), (kept.clone(), None));
    drop(node);

    let bump = "--bump-revision 1000 --mark-compacted";
    trimaran(&dir, &format!("recover cluster backup.snap --data-dir bumped {bump}")).ok();
    let _node = start("bumped");
    assert_eq!(Client::connect(port, old.zxid, Some(&old.session)).session[..8], [0; 8]);
    let mut new = Client::connect(port, old.zxid, None);
    assert_eq!((new.get("/kept"), new.get("/lost-0000000002")), (kept, Err(NO_NODE)));
    wait_until("the ephemeral znode is gone", || new.get("/lock") == Err(NO_NODE));
    assert!(new.zxid > saved_at + 1000);
}
