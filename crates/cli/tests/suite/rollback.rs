//! Tests real nodes whose disks lose data without visible damage, under every protocol.
//!
//! The cases are a truncated log and a data directory that is rolled back to an older copy. The
//! `victim` is the follower that loses data.

use crate::harness::{Output, Running, command, directory, ports, run, send, text, wait_until};
use data_dir::files_in;
use rustix::process::Signal;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

const PROTOCOLS: [&str; 3] = ["raft", "paxos", "zab"];

/// Three servers. Unlike `dev start`, starting a server does not wait until it is ready.
struct Servers {
    home: PathBuf,
    protocol: &'static str,
    /// The client ports, then the peer ports.
    ports: [u16; 6],
    running: [Option<Running>; 3],
    /// Extra flags for subsequent starts.
    flags: &'static [&'static str],
}

impl Servers {
    /// Starts a cluster and replicates `owner=nobody` to all nodes. Returns it with the indexes of
    /// the leader, the victim and the other node.
    fn up(name: &str, protocol: &'static str) -> (Self, [usize; 3]) {
        let home = directory(&format!("{name}-{protocol}"));
        fs::create_dir_all(&home).expect("a directory");
        let mut servers =
            Self { home, protocol, ports: ports(), running: [None, None, None], flags: &[] };
        (0..3).for_each(|node| servers.start(node));
        servers.put(0, "owner", "nobody");
        (0..3).for_each(|node| servers.await_owner(node, "nobody"));
        let mut leader = None;
        wait_until("all members are voters and there is a leader", || {
            let status = servers.run_cli_all(&["status"]).out;
            let listed = servers.run_cli_all(&["member", "list", "-w=json"]).out;
            let listed: serde_json::Value = serde_json::from_str(&listed).unwrap_or_default();
            let leads = |node: &usize| listed["members"][node]["leads"] == "1";
            leader = (0..3).find(leads).filter(|_| status.starts_with("healthy: can tolerate 1 "));
            leader.is_some()
        });
        let leader = leader.expect("a leader");
        (servers, [leader, (leader + 1) % 3, (leader + 2) % 3])
    }

    fn url(&self, port: usize) -> String {
        format!("http://127.0.0.1:{}", self.ports[port])
    }

    fn dir(&self, node: usize) -> PathBuf {
        self.home.join(format!("n{node}"))
    }

    fn start(&mut self, node: usize) {
        let all = [0, 1, 2].map(|it| format!("n{it}={}", self.url(3 + it))).join(",");
        let mut server = command();
        server.args(["server", "--name", &format!("n{node}"), "--data-dir", text(&self.dir(node))]);
        server.args([
            "--listen-client-urls",
            &self.url(node),
            "--listen-peer-urls",
            &self.url(3 + node),
        ]);
        server.args(["--initial-cluster", &all, "--protocol", self.protocol]).args(self.flags);
        server.stderr(File::create(self.dir(node).with_extension("log")).expect("a log"));
        self.running[node] = Some(Running::start(server));
    }

    fn stop(&mut self, node: usize, signal: Signal) {
        let mut server = self.running[node].take().expect("process is running");
        send(server.pid(), signal);
        server.wait();
    }

    /// Returns the node's log output since its last start.
    fn log(&self, node: usize) -> String {
        fs::read_to_string(self.dir(node).with_extension("log")).expect("a log")
    }

    fn run_cli(&self, node: usize, words: &[&str]) -> Output {
        run(&[&["--endpoints", &self.url(node)], words].concat())
    }

    fn run_cli_all(&self, words: &[&str]) -> Output {
        run(&[&["--endpoints", &[0, 1, 2].map(|it| self.url(it)).join(",")], words].concat())
    }

    fn put(&self, node: usize, key: &str, value: &str) {
        wait_until("a put succeeds", || self.run_cli(node, &["put", key, value]).code == Some(0));
    }

    fn await_owner(&self, node: usize, owner: &str) {
        wait_until(owner, || {
            self.run_cli(node, &["get", "owner"]).out == format!("owner\n{owner}\n")
        });
    }

    /// Copies the data directory of a node while it is stopped.
    fn copy(&mut self, node: usize) -> PathBuf {
        let copy = self.home.join("copy");
        self.stop(node, Signal::TERM);
        fs::create_dir_all(files_in(&copy)).expect("a directory");
        for file in files(&self.dir(node)) {
            fs::copy(&file, files_in(&copy).join(file.file_name().expect("a name")))
                .expect("a copy");
        }
        self.start(node);
        copy
    }

    fn put_back(&self, node: usize, copy: &Path) {
        fs::remove_dir_all(self.dir(node)).expect("remove directory");
        fs::rename(copy, self.dir(node)).expect("rename copy");
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        self.running = [None, None, None];
        if !std::thread::panicking() {
            let _ = fs::remove_dir_all(&self.home);
        }
    }
}

fn files(dir: &Path) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(files_in(dir)).expect("a directory").map(|entry| entry.expect("an entry").path())
}

/// Returns the segment that contains `owner=alice`, and the offset within it.
fn find_alice(dir: &Path) -> (PathBuf, u64) {
    let holds = |file: PathBuf| {
        let at = fs::read(&file).ok()?.windows(5).take(1 << 20).position(|it| it == b"alice")?;
        Some((file, at as u64))
    };
    files(dir)
        .filter(|file| text(file).ends_with(".seg"))
        .find_map(holds)
        .expect("value is in the log")
}

/// Regression test: the node treated the truncation as a torn write and kept voting, so
/// acknowledged writes were lost.
#[test]
#[ignore = "long"]
fn truncated_durable_log_is_not_mistaken_for_a_torn_write() {
    for protocol in PROTOCOLS {
        let (mut servers, [leader, victim, other]) = Servers::up("lost-end", protocol);
        servers.stop(other, Signal::KILL);
        servers.put(leader, "owner", "alice");
        servers.stop(victim, Signal::TERM);
        servers.stop(leader, Signal::KILL);
        let (segment, at) = find_alice(&servers.dir(victim));
        File::options()
            .write(true)
            .open(segment)
            .and_then(|it| it.set_len(at))
            .expect("truncate segment");
        servers.start(victim);
        servers.start(other);
        wait_until("the server starts", || {
            servers.log(victim).contains("opened the data directory")
        });
        assert!(
            servers.log(victim).contains("were synced to disk but can no longer be read"),
            "{}",
            servers.log(victim)
        );
        wait_until("status reports the problem", || {
            servers.run_cli_all(&["status"]).out.contains("lost part of its log")
        });
        let read = servers.run_cli(other, &["get", "owner", "--command-timeout", "3s"]);
        assert_ne!(read.code, Some(0), "{read:?}");
        servers.start(leader);
        wait_until("the log is repaired", || {
            servers.log(victim).contains("repaired the log from peers")
        });
        (0..3).for_each(|node| servers.await_owner(node, "alice"));
    }
}

/// Regression test: the follower never caught up, while `status` reported that a member failure
/// could be tolerated.
#[test]
#[ignore = "long"]
fn follower_with_a_rolled_back_disk_is_repaired_and_rejoins_the_quorum() {
    for protocol in PROTOCOLS {
        let (mut servers, [leader, victim, other]) = Servers::up("went-back", protocol);
        let copy = servers.copy(victim);
        // With the other node down, a successful write proves that the victim acknowledged it.
        servers.await_owner(victim, "nobody");
        servers.stop(other, Signal::KILL);
        servers.put(leader, "owner", "alice");
        servers.start(other);
        servers.await_owner(other, "alice");
        servers.stop(victim, Signal::KILL);
        servers.put_back(victim, &copy);
        servers.start(victim);
        wait_until("the log is repaired", || {
            servers.log(victim).contains("repaired the log from peers")
        });
        let log = servers.log(victim);
        assert!(log.contains("the data directory was rolled back"), "{log}");
        servers.stop(other, Signal::KILL);
        servers.put(victim, "owner", "bob");
    }
}

/// Regression test: under Multi-Paxos, linearizable reads kept alternating between `bob` and
/// `alice`, while `status` reported "healthy". `doctor` suggested removing the only member that had
/// `alice`.
#[test]
#[ignore = "long"]
fn diverged_member_stops_serving_and_keeps_its_data() {
    for protocol in PROTOCOLS {
        let (mut servers, [leader, victim, other]) = Servers::up("diverged", protocol);
        let copy = servers.copy(victim);
        servers.await_owner(victim, "nobody");
        servers.stop(other, Signal::KILL);
        servers.put(leader, "owner", "alice");
        // The next entry records in the log that `alice` is committed.
        servers.put(leader, "next", "entry");
        servers.stop(victim, Signal::KILL);
        servers.stop(leader, Signal::KILL);
        servers.put_back(victim, &copy);
        servers.start(victim);
        servers.start(other);
        servers.put(other, "owner", "bob");
        servers.start(leader);
        wait_until("the node stops serving", || {
            servers.dir(leader).join("member/snap/db/node.diverged").exists()
        });
        for consistency in ["l", "s"] {
            let read = servers.run_cli(
                leader,
                &["get", "owner", "--consistency", consistency, "--command-timeout", "1s"],
            );
            assert_ne!(read.code, Some(0), "{read:?}");
        }
        let stopped = format!("n{leader}: this member has stopped serving");
        wait_until("status reports the problem", || {
            let status = servers.run_cli_all(&["status"]).out;
            status.starts_with("degraded: cannot tolerate another member failure")
                && status.contains(&stopped)
        });
        let doctor = servers.run_cli_all(&["doctor"]).out;
        println!("{}{doctor}", servers.run_cli_all(&["status"]).out);
        assert!(
            doctor.contains(&stopped) && doctor.contains("keep the member's data directory"),
            "{doctor}"
        );
        assert!(!doctor.contains("member remove"), "{doctor}");
        assert!(!doctor.contains("cannot reach each other"), "{doctor}");
        assert_eq!(servers.run_cli_all(&["get", "owner"]).ok(), "owner\nbob\n");

        servers.stop(leader, Signal::TERM);
        let kept = servers.dir(leader);
        let rescued = servers.home.join("rescued");
        run(&["recover", "quorum", text(&kept), "--into", text(&rescued)]).ok();
        let mut alone = command();
        alone.args([
            "server",
            "--data-dir",
            text(&rescued),
            "--listen-client-urls",
            &servers.url(leader),
        ]);
        alone.stderr(std::process::Stdio::null());
        servers.running[leader] = Some(Running::start(alone));
        servers.await_owner(leader, "alice");
    }
}

/// Regression test: the damage was only reported in the node's log.
#[test]
#[ignore = "long"]
fn doctor_names_a_node_that_has_found_a_damaged_checkpoint() {
    let (mut servers, [leader, victim, _]) = Servers::up("damaged-checkpoint", "raft");
    let doctor = |servers: &Servers| servers.run_cli_all(&["doctor"]).out;
    servers.flags = &["--checkpoint-bytes", "65536"];
    servers.stop(victim, Signal::TERM);
    servers.start(victim);
    wait_until("the node writes checkpoints", || {
        servers.put(leader, "large", &"v".repeat(70_000));
        servers.log(victim).matches("wrote checkpoint").count() >= 2
    });
    assert!(!doctor(&servers).contains("damaged checkpoint"));
    servers.stop(victim, Signal::TERM);
    for chunk in files(&servers.dir(victim)).filter(|it| text(it).ends_with(".chunk")) {
        fs::write(chunk, "damaged").expect("write file");
    }
    servers.start(victim);
    let finding = format!("n{victim} has detected a damaged checkpoint");
    wait_until(&finding, || doctor(&servers).contains(&finding));
}
