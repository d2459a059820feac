//! Tests `lock` and `elect`: mutual exclusion, waiting, and release when the holder dies.

use crate::harness::{
    Cluster, Output, Running, command, lives, program, send, wait_until, with_clean_env,
};
use rustix::process::Signal;
use std::fs::File;
use std::process::Command;

fn run_cli(at: &str, words: &[&str]) -> Output {
    let mut command = command();
    command.args(["--endpoints", at]).args(words).output().expect("run command").into()
}

fn start(at: &str, words: &[&str]) -> Running {
    start_with(command(), at, words)
}

fn start_with(mut command: Command, at: &str, words: &[&str]) -> Running {
    command.args(["--endpoints", at]).args(words);
    Running::start(command)
}

/// Returns the number of clients that hold or wait for a lock.
fn queued(at: &str, name: &str) -> usize {
    run_cli(at, &["get", "--prefix", &format!("{name}/"), "--keys-only"]).ok().lines().count() / 2
}

#[test]
fn lock_runs_a_command_with_a_fencing_token_and_returns_its_exit_code() {
    let cluster = Cluster::up("lock-command", 1);
    let at = cluster.endpoints().join(",");
    let script = "test $ETCD_LOCK_REV = $TRIMARAN_FENCE && echo $ETCD_LOCK_KEY $TRIMARAN_FENCE";
    let fence = || -> i64 {
        let out = run_cli(&at, &["lock", "backup", "sh", "-c", script]).ok();
        let (key, fence) = out.trim().split_once(' ').expect("a key and a number");
        assert!(key.starts_with("backup/"), "{key}");
        fence.parse().expect("a number")
    };
    let first = fence();
    assert!(fence() > first, "a later holder should get a higher fencing token");
    assert_eq!(queued(&at, "backup"), 0, "the lock should be free");
    let output = run_cli(&at, &["lock", "backup", "--", "sh", "-c", "exit 7"]);
    assert_eq!((output.code, output.err.as_str()), (Some(7), "Error: exit status 7\n"));
    let output = run_cli(&at, &["lock", "backup", "no-such-program"]);
    assert_eq!((output.code, queued(&at, "backup")), (Some(6), 0), "{output:?}");
    assert_eq!(run_cli(&at, &["lock"]).code, Some(128));
}

#[test]
fn lock_passes_to_the_next_waiter_on_release_or_holder_crash() {
    let cluster = Cluster::up("lock-queue", 3);
    let at = cluster.endpoints().join(",");
    let words = ["lock", "job", "--ttl", "1"];
    let mut first = start(&at, &words);
    let key = first.line();
    assert!(key.starts_with("job/"), "{key}");
    let mut second = start(&at, &words);
    wait_until("the second client is queued", || queued(&at, "job") == 2);
    let mut third = start(&at, &words);
    wait_until("the third client is queued", || queued(&at, "job") == 3);

    // The holder exits cleanly.
    send(first.pid(), Signal::TERM);
    assert_eq!(first.wait(), Some(0));
    let next = second.line();
    assert!(next.starts_with("job/") && next != key, "{next}");
    // The next holder crashes while the leader is also down.
    let leader = cluster.leader().name;
    cluster.dev(&["kill", &leader]).ok();
    send(second.pid(), Signal::KILL);
    assert!(third.line().starts_with("job/"));
}

#[test]
fn command_gets_sigterm_when_its_lock_is_lost() {
    let cluster = Cluster::up("lock-lost", 1);
    let at = cluster.endpoints().join(",");
    let script = "trap 'echo ending; exit 0' TERM; echo ready; while :; do sleep 0.1; done";
    for stderr in ["/dev/null", "/dev/full"] {
        let mut command = command();
        command.args(["--endpoints", &at, "lock", "job", "--ttl", "1", "sh", "-c", script]);
        command.stderr(File::options().write(true).open(stderr).expect("a device"));
        let mut running = Running::start(command);
        assert_eq!(running.line(), "ready");
        let leases = run_cli(&at, &["ctl", "lease", "list"]).ok();
        run_cli(&at, &["ctl", "lease", "revoke", leases.lines().last().expect("a lease")]).ok();
        assert_eq!(running.line(), "ending", "stderr is {stderr}");
        assert_eq!(running.wait(), Some(1));
    }
}

/// Starts a job whose shell spawns a worker in its own session. Returns the job and the worker's
/// PID.
///
/// If `stubborn` is set, the worker ignores SIGTERM. Otherwise it exits after a delay.
fn start_job(at: &str, ttl: &str, stubborn: bool) -> (Running, i32) {
    let on_term = if stubborn { "" } else { "sleep 0.5; exit" };
    // The worker exits when the test process does, so a failed test does not leak it.
    let test = std::process::id();
    let pause = "sleep 0.1 & wait";
    let worker =
        format!("trap \"{on_term}\" TERM; echo $$; while kill -0 {test}; do {pause}; done");
    let script = format!("setsid sh -c '{worker}' & wait");
    // Reset SIGHUP, because the binary keeps ignoring a signal that it inherited as ignored, such
    // as when the tests run under `nohup`.
    let mut env = with_clean_env(Command::new("env"));
    env.args(["--default-signal=HUP", &program()]);
    let mut running =
        start_with(env, at, &["lock", "job", "--ttl", ttl, "--", "sh", "-c", &script]);
    let worker = running.line().parse().expect("a pid");
    (running, worker)
}

/// Returns the PID of the only child of a process.
fn child_of(parent: i32) -> i32 {
    let is_child = |pid: &i32| crate::harness::process_status(*pid, "PPid") == Some(parent as u64);
    let all = std::fs::read_dir("/proc").expect("processes").flatten();
    all.filter_map(|it| it.file_name().to_str()?.parse().ok()).find(is_child).expect("a child")
}

/// Regression test: at most the shell was signalled, so the next holder started while the worker
/// was still running.
#[test]
#[ignore = "long"]
fn every_process_of_a_job_has_ended_before_the_next_holder_starts() {
    let cluster = Cluster::up("lock-job", 1);
    let at = cluster.endpoints().join(",");
    for (signal, to_holder, stubborn) in [
        (Signal::TERM, false, false),
        (Signal::HUP, false, false),
        (Signal::KILL, false, true),
        (Signal::KILL, true, true),
    ] {
        // Without a subreaper, nothing can find the processes of a holder that was killed.
        if to_holder && cfg!(feature = "portable") {
            continue;
        }
        let (first, worker) = start_job(&at, "6", stubborn);
        let check = format!(
            "if grep -qs '^State:.[RSD]' /proc/{worker}/status; then echo beside; else echo alone; fi"
        );
        let mut next = start(&at, &["lock", "job", "--", "sh", "-c", &check]);
        wait_until("the next client is queued", || queued(&at, "job") == 2);
        send(if to_holder { child_of(first.pid()) } else { first.pid() }, signal);
        assert_eq!(next.line(), "alone", "{signal:?}, to the holder: {to_holder}");
        assert_eq!(next.wait(), Some(0));
    }
}

#[test]
#[ignore = "long"]
fn a_job_ends_when_its_key_is_deleted_or_its_lease_cannot_be_renewed() {
    let cluster = Cluster::up("lock-ends", 1);
    let at = cluster.endpoints().join(",");
    let (mut running, worker) = start_job(&at, "600", true);
    run_cli(&at, &["del", "--prefix", "job/"]).ok();
    wait_until("the worker exits", || !lives(worker));
    assert_eq!(running.wait(), Some(1));

    let mut holds = start(&at, &["lock", "job", "--ttl", "600"]);
    assert!(holds.line().starts_with("job/"));
    run_cli(&at, &["del", "--prefix", "job/"]).ok();
    assert_eq!(holds.wait(), Some(1));

    let (_running, worker) = start_job(&at, "4", true);
    send(cluster.pids()[0], Signal::KILL);
    wait_until("the worker exits", || !lives(worker));
}

#[test]
fn elect_listener_sees_each_elected_leader() {
    let cluster = Cluster::up("elect", 1);
    let at = cluster.endpoints().join(",");
    let mut listens = start(&at, &["ctl", "elect", "--listen", "boss"]);
    let mut first = start(&at, &["ctl", "elect", "boss", "anna"]);
    assert!(first.line().starts_with("boss/"));
    assert_eq!(first.line(), "anna");
    assert!(listens.line().starts_with("boss/"));
    assert_eq!(listens.line(), "anna");
    let mut second = start(&at, &["ctl", "elect", "boss", "bert"]);
    wait_until("the second client is queued", || queued(&at, "boss") == 2);
    send(first.pid(), Signal::INT);
    assert_eq!(first.wait(), Some(0));
    assert!(second.line().starts_with("boss/"));
    assert!(listens.line().starts_with("boss/"));
    assert_eq!([second.line(), listens.line()], ["bert", "bert"]);
    assert_eq!(run_cli(&at, &["ctl", "elect", "boss"]).code, Some(128));
}

#[test]
fn lock_and_elect_reject_a_name_that_spans_shards() {
    let cluster = Cluster::up("lock-shards", 1);
    let at = cluster.endpoints().join(",");
    for (name, more) in [("spread", &[][..]), ("together", &["--partition", "/"])] {
        run_cli(&at, &[&["keyspace", "create", name, "--shards", "4"], more].concat()).ok();
    }
    let lock = |keyspace| run_cli(&at, &["--keyspace", keyspace, "lock", "job", "echo", "mine"]);
    assert_eq!(lock("together").ok(), "mine\n");
    let listen = run_cli(&at, &["--keyspace", "spread", "ctl", "elect", "--listen", "boss"]);
    for rejected in [lock("spread"), listen] {
        assert_eq!((rejected.code, rejected.out.as_str()), (Some(1), ""));
        assert!(rejected.err.contains("--partition /"), "{}", rejected.err);
    }
    assert_eq!(
        run_cli(&at, &["--keyspace", "spread", "get", "--prefix", ""]).ok(),
        "",
        "no client should be queued"
    );
}
