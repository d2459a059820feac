//! Tests that a migration from ZooKeeper can be rehearsed and rolled back, and that neither system
//! serves a tree that the other has since changed.

use crate::harness::zookeeper::{Client, EPHEMERAL, NO_AUTH, NO_NODE, SEQUENTIAL, string};
use crate::harness::{Running, directory, ports, wait_until};
use crate::zookeeper_data::{GOLDEN, install, serve, trimaran};
use std::fs;
use std::path::{Path, PathBuf};

const IMPORT: &str = "snapshot import --zookeeper-config zoo.cfg";
const EXPORT: &str = "snapshot export --zookeeper-config zoo.cfg";
const LOG: &str = "logs/version-2/log.16";
const FENCE: &str = "logs/version-2/log.7fffffffffffffff";
const NOTES: [&str; 2] = ["data/version-2/log.README", "logs/version-2/log.README"];
const APPEARED: &str = "has appeared since this member replaced ZooKeeper";

/// A machine with the golden files and a `zoo.cfg`.
struct Machine {
    dir: PathBuf,
    port: u16,
    etcd: u16,
}

impl Machine {
    fn new(name: &str) -> Self {
        let dir = directory(name);
        let [port, etcd] = ports();
        install(&dir, 1, &format!("clientPort={port}"));
        Self { dir, port, etcd }
    }

    fn flags(&self, source: &str) -> String {
        format!(
            "{source} --listen-client-urls http://127.0.0.1:{} --listen-peer-urls http://127.0.0.1:0",
            self.etcd
        )
    }

    fn start(&self) -> (Running, Client) {
        let node = serve(&self.dir, &self.flags("--zookeeper-config zoo.cfg"));
        (node, Client::connect(self.port, 0, None))
    }

    /// Runs a command that must succeed, and returns its stderr.
    fn run(&self, line: &str) -> String {
        let result = trimaran(&self.dir, line);
        assert_eq!(result.code, Some(0), "{result:?}");
        result.err
    }

    fn rejects(&self, line: &str, why: &str) {
        let result = trimaran(&self.dir, line);
        assert!(result.code == Some(1) && result.err.contains(why), "{result:?}");
    }

    fn refuses_start(&self, why: &str) {
        self.rejects(&self.flags("server --zookeeper-config zoo.cfg"), why);
        let line = self.flags("doctor -- trimaran server --zookeeper-config zoo.cfg");
        let dry_run = trimaran(&self.dir, &line);
        assert!(dry_run.code != Some(0) && format!("{dry_run:?}").contains(why), "{dry_run:?}");
    }

    /// Writes a new file, so that no process has it open.
    fn write(&self, file: &str, content: impl AsRef<[u8]>) {
        let path = self.dir.join(file);
        let _ = fs::remove_file(&path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    fn remove(&self, file: &str) {
        fs::remove_file(self.dir.join(file)).unwrap();
    }

    fn remove_all(&self, directory: &str) {
        fs::remove_dir_all(self.dir.join(directory)).unwrap();
    }

    /// Deletes the node's data, and the notes that would keep it from starting empty.
    fn start_over(&self) {
        self.remove_all("data/trimaran");
        for note in NOTES {
            fs::remove_file(self.dir.join(note)).unwrap();
        }
    }

    fn rename(&self, from: &str, to: &str) {
        let to = self.dir.join(to);
        fs::create_dir_all(to.parent().unwrap()).unwrap();
        fs::rename(self.dir.join(from), to).unwrap();
    }

    /// Resets each `version-2` directory to the state that a startup script creates on a new
    /// volume.
    fn empty(&self) {
        for directory in ["data/version-2", "logs/version-2"] {
            self.remove_all(directory);
            fs::create_dir_all(self.dir.join(directory).join("lost+found")).unwrap();
        }
    }

    fn names(&self, directory: &str) -> Vec<String> {
        let entries = fs::read_dir(self.dir.join(directory)).unwrap();
        let mut names: Vec<_> =
            entries.map(|it| it.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    fn assert_moved(&self) {
        assert_eq!(self.names("data/version-2"), ["log.README"]);
        assert_eq!(self.names("logs/version-2"), ["log.7fffffffffffffff", "log.README"]);
        assert_eq!(self.names("data/before-trimaran-1"), ["snapshot.0", "snapshot.15"]);
        assert_eq!(self.names("logs/before-trimaran-1"), ["log.1", "log.16"]);
        assert!(fs::read_to_string(self.dir.join(FENCE)).unwrap().contains("NO BACKUP"));
    }

    fn has(&self, file: &str) -> bool {
        self.dir.join(file).exists()
    }
}

fn golden(name: &str) -> Vec<u8> {
    fs::read(Path::new(GOLDEN).join(name)).unwrap()
}

/// Returns the last log with its final record torn by a crash. Its last intact zxid is 41.
fn torn_log() -> Vec<u8> {
    let mut log = golden("log.16");
    let end = log.iter().rposition(|byte| *byte != 0).unwrap();
    log[end - 4..].fill(0);
    log
}

/// Regression test: the node silently served the older tree.
#[test]
fn the_node_refuses_to_start_if_zookeeper_has_run_since_the_import() {
    let machine = Machine::new("zookeeper-stale");
    machine.write(LOG, torn_log());
    machine.write("data/version-2/currentEpoch", "0");
    machine.run(IMPORT);
    for (file, content, why) in [
        (LOG, golden("log.16"), "end at zxid 0x2a, but the import ended at 0x29"),
        ("logs/version-2/log.2a", golden("log.16"), "end at zxid 0x2a"),
        ("data/version-2/snapshot.30.gz", Vec::new(), "end at zxid 0x30"),
        ("data/version-2/snapshot.100000000", Vec::new(), "from epoch 1"),
        ("data/version-2/acceptedEpoch", b"2".into(), "from epoch 2"),
    ] {
        machine.write(file, content);
        machine.refuses_start(why);
        machine.rejects(&machine.flags("server --data-dir data/trimaran"), why);
        machine.remove(file);
        machine.write(LOG, torn_log());
    }
    let _open = fs::File::options().append(true).open(machine.dir.join(LOG)).unwrap();
    machine.rejects(&machine.flags("server --zookeeper-config zoo.cfg"), "stop ZooKeeper");
    assert!(!machine.has(FENCE));
}

/// Regression test: the cluster started at version 2, which lets any client change a quota.
#[test]
#[ignore = "long"]
fn an_imported_cluster_starts_at_the_newest_version() {
    let machine = Machine::new("zookeeper-version");
    machine.run(IMPORT);
    let _running = machine.start();
    let line = format!("--endpoints 127.0.0.1:{} upgrade status", machine.etcd);
    let status = trimaran(&machine.dir, &line).ok();
    assert!(status.contains("no member supports a newer version"), "{status}");
}

#[test]
#[ignore = "long"]
fn files_that_were_purged_copied_or_moved_away_are_accepted() {
    let machine = Machine::new("zookeeper-purged");
    machine.write(LOG, torn_log());
    machine.run(IMPORT);
    machine.remove("logs/version-2/log.1");
    machine.remove("data/version-2/snapshot.0");
    machine.write(LOG, torn_log());
    machine.write("logs/version-2/log.2a", [0; 100]);
    machine.write("data/version-2/snapshot.29", "");
    drop(machine.start());
    fs::remove_dir_all(machine.dir.join("logs")).unwrap();
    fs::remove_dir_all(machine.dir.join("data/version-2")).unwrap();
    drop(machine.start());
}

#[test]
#[ignore = "long"]
fn a_rehearsal_fences_zookeeper_and_is_not_resumed_or_overwritten_after_zookeeper_runs() {
    let machine = Machine::new("zookeeper-rehearsal");
    machine.remove(LOG);
    machine.run(IMPORT);
    assert!(!machine.has(FENCE));
    let (node, mut client) = machine.start();
    client.set("/rehearsed", "").unwrap();
    drop(node);
    for home in ["data", "logs"] {
        machine.remove_all(&format!("{home}/version-2"));
        machine.rename(&format!("{home}/before-trimaran-1"), &format!("{home}/version-2"));
    }
    machine.write(LOG, golden("log.16"));
    machine.refuses_start("move data/trimaran away on every member and import again");
    machine.rejects(EXPORT, "may be newer than the source");
    machine.rejects(IMPORT, "after a trial run");
    fs::rename(machine.dir.join("data/trimaran"), machine.dir.join("rehearsal")).unwrap();
    machine.run(IMPORT);
    let (_node, mut client) = machine.start();
    assert_eq!([client.get("/rehearsed").err(), client.get("/new").err()], [Some(NO_NODE), None]);
}

#[test]
fn an_import_from_another_directory_is_compared_with_the_local_files() {
    let machine = Machine::new("zookeeper-other");
    machine.write("copy/snapshot.15", golden("snapshot.15"));
    machine.write("copy/log.16", torn_log());
    machine
        .rejects("snapshot import copy --zookeeper-config zoo.cfg", "own files continue to 0x2a");
    machine.remove(LOG);
    machine.write("data/version-2/acceptedEpoch", "3");
    machine.run("snapshot import copy --zookeeper-config zoo.cfg");
    machine.write(LOG, golden("log.16"));
    machine.refuses_start("version-2: ZooKeeper has run");
    machine.remove(LOG);
    drop(machine.start());
    machine.write("copy/log.16", golden("log.16"));
    machine.refuses_start("copy: ZooKeeper has run");
}

#[test]
#[ignore = "long"]
fn an_export_replaces_the_old_files_and_can_be_imported_again() {
    let machine = Machine::new("zookeeper-export");
    machine.run(IMPORT);
    let (node, mut client) = machine.start();
    client.set("/later", "value").unwrap();
    client.create("/old/lock", "", EPHEMERAL).unwrap();
    let paths = ["/", "/later", "/new/queue", "/new/null"];
    let before = paths.map(|path| client.get(path));
    machine.run(&format!("--endpoints 127.0.0.1:{} snapshot save backup.snap", machine.etcd));
    machine.rejects(EXPORT, "the member is still running");
    drop(node);

    machine.run("snapshot export backup.snap --into fresh");
    machine.rejects("snapshot export backup.snap --into fresh/version-2", "nothing was changed");
    machine.rejects("snapshot export fresh --into other", "not a Trimaran data directory");
    machine.write(LOG, golden("log.16"));
    assert!(machine.run(EXPORT).contains("ephemeral znodes (1) were not exported"));
    assert!(machine.has("logs/before-export-1/log.16") && !machine.has(LOG) && !machine.has(FENCE));
    assert!(!machine.has("data/version-2/snapshot.15") && !machine.has("other"));
    assert_eq!(fs::read(machine.dir.join("data/version-2/currentEpoch")).unwrap(), b"2");
    assert!(!NOTES.iter().any(|it| machine.has(it)));
    machine.refuses_start(APPEARED);
    machine.rejects(EXPORT, "nothing was changed");

    fs::remove_dir_all(machine.dir.join("data/trimaran")).unwrap();
    machine.run("recover cluster --bump-revision=0 backup.snap --zookeeper-config zoo.cfg");
    machine.refuses_start("that this member has not imported");
    fs::remove_dir_all(machine.dir.join("data/trimaran")).unwrap();
    machine.run(IMPORT);
    let (_node, mut client) = machine.start();
    assert_eq!(paths.map(|path| client.get(path)), before);
    assert_eq!(["/old/lock", "/old/secret"].map(|it| client.get(it)), [Err(NO_NODE), Err(NO_AUTH)]);
    assert_eq!(
        client.create("/old/queue/item-", "", SEQUENTIAL).unwrap(),
        "/old/queue/item-0000000004"
    );
}

/// Regression test: backup jobs kept copying the stale data from the day of the migration, and a
/// restored copy was ignored.
#[test]
#[ignore = "long"]
fn imported_files_are_moved_aside_and_a_restored_copy_is_rejected_until_imported() {
    let machine = Machine::new("zookeeper-aside");
    machine.refuses_start("has not been imported");
    machine.run(IMPORT);
    machine.run(&machine.flags("doctor -- trimaran server --zookeeper-config zoo.cfg"));
    assert!(machine.has(LOG) && !machine.has(FENCE));
    let (node, mut client) = machine.start();
    client.set("/later", "").unwrap();
    machine.assert_moved();
    let doctor = trimaran(&machine.dir, &format!("--endpoints 127.0.0.1:{} doctor", machine.etcd));
    assert!(doctor.out.contains("jobs that copy"), "{doctor:?}");
    drop(node);
    machine.rejects("snapshot status data/version-2", "no longer holds the data");

    // The first copy overwrites the fence and the notes. The second contains the fence of release
    // 0.1.
    machine.empty();
    install(&machine.dir, 1, &format!("clientPort={}", machine.port));
    machine.refuses_start(APPEARED);
    machine.write(FENCE, "Trimaran");
    machine.refuses_start(APPEARED);
    machine.remove_all("data/trimaran");
    machine.run(IMPORT);
    let (node, mut client) = machine.start();
    assert_eq!(client.get("/later"), Err(NO_NODE));
    assert!(machine.has("logs/before-trimaran-2/log.16"));
    drop(node);

    machine.remove_all("data/trimaran");
    machine.refuses_start("move the files back");
    machine.rejects(IMPORT, "before-trimaran-N back");
}

/// Regression test: only a node with imported files logged the warning, although the same backup
/// jobs may run next to a new node.
#[test]
#[ignore = "long"]
fn a_node_that_starts_empty_warns_about_jobs_that_copy_its_directory() {
    let machine = Machine::new("zookeeper-jobs");
    machine.empty();
    let line = machine.flags("doctor -- trimaran server --zookeeper-config zoo.cfg");
    let warns = || trimaran(&machine.dir, &line).out.contains("usable backup");
    assert!(warns());
    drop(machine.start());
    assert!(!warns());
}

/// Regression test: starting ZooKeeper in that directory served an empty tree.
#[test]
#[ignore = "long"]
fn a_node_that_starts_empty_writes_a_fence_and_rejects_data_that_appears_later() {
    let machine = Machine::new("zookeeper-empty");
    machine.empty();
    machine.remove_all("logs");
    drop(machine.start());
    assert!(machine.has(FENCE) && NOTES.iter().all(|it| machine.has(it)));
    assert_eq!(machine.names("logs"), ["version-2"]);
    // Neither the fence nor the empty snapshot written by a startup script counts as data.
    machine.start_over();
    drop(machine.start());
    machine.empty();
    machine.write("data/version-2/snapshot.0", golden("snapshot.0"));
    drop(machine.start());
    assert!(machine.has(FENCE));
    machine.write("data/version-2/log.1", golden("log.1"));
    machine.refuses_start(APPEARED);
}

#[test]
#[ignore = "long"]
fn startup_completes_a_migration_that_was_interrupted_at_any_step() {
    let renames = [
        ["data/version-2/snapshot.0", "data/before-trimaran.partial/snapshot.0"],
        ["data/version-2/snapshot.15", "data/before-trimaran.partial/snapshot.15"],
        ["data/before-trimaran.partial", "data/before-trimaran-1"],
        ["logs/version-2/log.1", "logs/before-trimaran.partial/log.1"],
        ["logs/version-2/log.16", "logs/before-trimaran.partial/log.16"],
        ["logs/before-trimaran.partial", "logs/before-trimaran-1"],
        ["note", NOTES[0]],
    ];
    for done in 0..=renames.len() {
        let machine = Machine::new(&format!("zookeeper-interrupted-{done}"));
        machine.run(IMPORT);
        // Release 0.1 writes only this.
        machine.write(FENCE, "Trimaran");
        machine.write("note", "Trimaran");
        for [from, to] in &renames[..done] {
            machine.rename(from, to);
        }
        let (_node, mut client) = machine.start();
        client.get("/new").unwrap();
        machine.assert_moved();
    }
}

/// Regression test: the files were moved, so following the instructions in the old fence resulted
/// in a ZooKeeper with an empty tree.
#[test]
#[ignore = "long"]
fn files_stay_while_the_fence_of_release_0_1_cannot_be_replaced() {
    let machine = Machine::new("zookeeper-old-fence");
    machine.run(IMPORT);
    machine.write(FENCE, "Trimaran");
    // This obstacle simulates a full disk.
    machine.write("logs/version-2/.fence.new/obstacle", "");
    drop(machine.start());
    assert!(machine.has(LOG) && machine.has("data/version-2/snapshot.15"));
    machine.remove_all("logs/version-2/.fence.new");
    drop(machine.start());
    machine.assert_moved();
}

#[test]
fn the_node_refuses_to_start_while_imported_files_cannot_be_fenced() {
    let machine = Machine::new("zookeeper-unfenced");
    machine.run(IMPORT);
    // This obstacle simulates a directory that is read-only.
    machine.write("logs/version-2/.fence.new/obstacle", "");
    machine.rejects(&machine.flags("server --zookeeper-config zoo.cfg"), "failed to fence");
    machine.remove_all("logs/version-2/.fence.new");
    drop(machine.start());
    machine.assert_moved();
}

#[test]
fn files_that_cannot_leave_version_2_move_into_a_subdirectory() {
    let machine = Machine::new("zookeeper-inside");
    machine.run(IMPORT);
    // Creating a mount point requires privileges, so use an obstacle with the same effect.
    std::os::unix::fs::symlink("missing", machine.dir.join("logs/before-trimaran.partial"))
        .unwrap();
    drop(machine.start());
    assert_eq!(machine.names("logs/version-2/before-trimaran-1"), ["log.1", "log.16"]);
    drop(machine.start());
}

#[test]
fn logs_without_a_snapshot_are_imported_only_if_they_begin_at_an_empty_tree() {
    let machine = Machine::new("zookeeper-no-snapshot");
    machine.empty();
    // This is the only file that ZooKeeper 3.4.14 leaves after a few writes.
    let log = golden("../3.4/log.1");
    for name in [LOG, "logs/version-2/log.500000001"] {
        machine.write(name, &log);
        machine.rejects(IMPORT, "no snapshot found");
        machine.remove(name);
    }
    machine.write("logs/version-2/log.1", log);
    assert!(machine.run(IMPORT).contains("empty before zxid 0x1."));
    let (_node, mut client) = machine.start();
    assert!(client.get("/a").unwrap().starts_with(&string("y")));
    assert_eq!(client.create("/a/s", "", SEQUENTIAL).unwrap(), "/a/s0000000002");
}

/// Regression test: the user who could reconfigure the ensemble lost that permission, and the
/// member list became readable by everyone.
#[test]
#[ignore = "long"]
fn the_member_list_keeps_its_acl_across_an_import_and_an_export() {
    const CONFIG: &str = "/zookeeper/config";
    let acl = vec![("digest", "user:tpUq/4Pn5A64fVZyQ0gOJ8ZWqkY=".into())];
    let config = Znode { acl, data: b"old".into(), ..znode(CONFIG) };
    let machine = with_tree("zookeeper-config-acl", &[config]);
    for _ in 0..2 {
        machine.run(IMPORT);
        let (node, mut client) = machine.start();
        assert_eq!(client.get(CONFIG), Err(NO_AUTH));
        client.call(100, &[&[0; 4], &string("digest"), &string("user:password")]).unwrap();
        wait_until("the node lists its own members", || {
            String::from_utf8_lossy(&client.get(CONFIG).unwrap()).contains("version=")
        });
        drop(node);
        machine.run(EXPORT);
        machine.remove_all("data/trimaran");
    }
}

/// A znode for [`with_tree`].
#[derive(Clone, Default)]
struct Znode {
    path: String,
    data: Vec<u8>,
    /// Pairs of scheme and ID. If empty, everyone has all permissions.
    acl: Vec<(&'static str, String)>,
    created: i32,
}

fn znode(path: &str) -> Znode {
    Znode { path: path.into(), ..Znode::default() }
}

/// Returns a machine whose latest snapshot contains these znodes.
fn with_tree(name: &str, znodes: &[Znode]) -> Machine {
    let mut acls = Vec::new();
    let mut tree = Vec::new();
    for (number, znode) in (0_i64..).zip(znodes) {
        acls.extend([&number.to_be_bytes()[..], &(znode.acl.len() as i32).to_be_bytes()].concat());
        for (scheme, id) in &znode.acl {
            acls.extend([vec![0, 0, 0, 31], string(scheme), string(id)].concat());
        }
        let stat = [&[0; 36][..], &znode.created.to_be_bytes(), &[0; 20]].concat();
        tree.extend(
            [string(&znode.path), string(&znode.data), number.to_be_bytes().into(), stat].concat(),
        );
    }
    let count = (znodes.len() as i32).to_be_bytes();
    let body = [&golden("snapshot.0")[..16], &[0; 4], &count, &acls, &tree, &string("/")].concat();
    let add = |sums: [u64; 2], byte: &u8| {
        let low = (sums[0] + u64::from(*byte)) % 65_521;
        [low, (sums[1] + low) % 65_521]
    };
    let [low, high] = body.iter().fold([1, 0], add);
    let machine = Machine::new(name);
    machine.write(
        "data/version-2/snapshot.2a",
        [body, (high << 16 | low).to_be_bytes().into(), string("/")].concat(),
    );
    machine
}

/// Regression test: a 1.5 MB znode was imported without a warning, and writing it back closed the
/// connection.
#[test]
fn an_import_warns_about_znodes_that_clients_could_not_read_or_rewrite() {
    let mut znodes = vec![
        Znode { data: vec![1; 1_500_000], ..znode("/large") },
        Znode {
            acl: (0..33).map(|it| ("ip", format!("10.0.0.{it}"))).collect(),
            ..znode("/addresses")
        },
        Znode { acl: vec![("sasl", "kafka".into())], ..znode("/sasl") },
        Znode { created: -5, ..znode("/wrapped") },
        znode("/wide"),
        znode("/zookeeper/quota/wide"),
        Znode {
            data: b"count=-1,bytes=-1=;countHardLimit=5".into(),
            ..znode("/zookeeper/quota/wide/zookeeper_limits")
        },
    ];
    znodes.extend((0..1100).map(|it| znode(&format!("/wide/{it:01000}"))));
    znodes.extend((1..=263).map(|depth| znode(&"/d".repeat(depth))));
    let machine = with_tree("zookeeper-report", &znodes);
    let mut import = crate::as_etcd::called("trimaran", &machine.dir);
    import.env("TRIMARAN_QUOTA_BACKEND_BYTES", "1000000");
    let report = crate::harness::output(import, &crate::as_etcd::words(IMPORT));
    for part in [
        "Set jute.maxbuffer=1500088 or higher",
        "at: \"/large\"\n",
        "jute.maxbuffer=1104488 or higher to list them.\n  at: \"/wide\"\n",
        "malformed IDs.\n  at: \"/addresses\"\n",
        "--zookeeper-sasl-users",
        "at: \"/wrapped\"\n",
        "limited to 256 components",
        "and 2 more\n",
        "hard limits",
        "of the 1000000-byte quota. Writes are rejected once the quota is reached",
    ] {
        assert!(report.code == Some(0) && report.err.contains(part), "{part}: {report:?}");
    }
}

#[test]
fn an_import_lists_all_znodes_that_it_rejects() {
    let of = |path, scheme| Znode { acl: vec![(scheme, "id".into())], ..znode(path) };
    let znodes = [of("/a", "plugin"), of("/b", "plugin"), of("/c", "other"), znode("/..")];
    let machine = with_tree("zookeeper-unfit", &znodes);
    for part in ["in ZooKeeper: \"/a\", \"/b\"", "scheme \"other\"", "invalid path: \"/..\""] {
        machine.rejects(IMPORT, part);
    }
}

#[test]
fn the_empty_snapshot_needs_no_import() {
    let machine = Machine::new("zookeeper-blank");
    machine.empty();
    machine.write("data/version-2/snapshot.0", golden("snapshot.15"));
    machine.refuses_start("has not been imported");
    machine.write("data/version-2/snapshot.0", golden("snapshot.0"));
    drop(machine.start());
    // The empty snapshot used to count as data after it had been moved aside.
    machine.start_over();
    drop(machine.start());
}
