//! What the server is told: etcd's flags and variables, and who wins.

use crate::harness::{
    Output, Running, command, directory, lives, port, run, send, text, wait_until,
};
use rustix::process::Signal;
use std::path::Path;
use std::process::{Command, Stdio};

#[test]
fn startup_reports_all_rejected_flags_at_once() {
    let mut server = command();
    server.env("ETCD_ENABLE_V2", "true").env("TRIMARAN_PROXY", "on").env("ETCD_METRICS", "basic");
    let flags = [
        "server",
        "--wal-dir",
        "wal",
        "-force-new-cluster",
        "--snapshot-count=1",
        "--max-txn-ops=0",
    ];
    let output = crate::harness::output(server, &flags);
    assert_eq!(output.code, Some(4), "{output:?}");
    for name in ["--wal-dir", "--force-new-cluster", "ETCD_ENABLE_V2", "TRIMARAN_PROXY"] {
        assert!(output.err.contains(&format!("{name} is refused: ")), "{output:?}");
    }
    assert!(output.err.contains("--max-txn-ops is \"0\""), "{output:?}");
    assert_eq!(output.err.lines().count(), 5, "{output:?}");
}

#[test]
fn unknown_flag_gets_a_suggestion() {
    let output = run(&["server", "--data-dri", "x"]);
    assert_eq!(output.code, Some(1));
    assert!(output.err.contains("--data-dir"), "{output:?}");
}

#[test]
fn invalid_listen_url_error_shows_an_example() {
    let output = run(&["server", "--listen-client-urls", "127.0.0.1:2379"]);
    assert_eq!(output.code, Some(128));
    assert!(output.err.contains("for example http://127.0.0.1:2379"), "{output:?}");
}

#[test]
fn non_loopback_plaintext_listener_needs_the_insecure_flag() {
    let open = ["server", "--listen-client-urls", "http://0.0.0.0:0", "--advertise-client-urls"];
    let output = run(&[&open[..], &["http://10.0.0.1:2379"]].concat());
    assert_eq!(output.code, Some(128));
    assert!(output.err.contains("can be reached from other machines"), "{output:?}");
    assert!(output.err.contains("try: --listen-client-urls http://127.0.0.1:"), "{output:?}");
    assert!(output.err.contains("add --insecure"), "{output:?}");
}

/// A server on whatever ports are free.
fn server(name: &str) -> Command {
    let mut command = command();
    command.arg("server");
    command.args(["--listen-client-urls", "http://127.0.0.1:0"]);
    command.args(["--listen-peer-urls", "http://127.0.0.1:0"]);
    command.current_dir(env!("CARGO_TARGET_TMPDIR"));
    let _ = directory(name);
    command.stderr(Stdio::null());
    command
}

/// The line of the block that says where the data is; the server is then stopped.
fn data_line(command: Command) -> String {
    let mut server = Running::start(command);
    let line = server.until("  Data ").pop().unwrap_or_default();
    send(server.pid(), Signal::TERM);
    server.wait();
    line.trim_start().trim_start_matches("Data").trim().to_owned()
}

#[test]
fn flag_overrides_trimaran_variable_which_overrides_etcd_variable() {
    let flag = "flags-flag";
    let ours = "flags-ours";
    let theirs = "flags-theirs";
    let told = |command: &mut Command| {
        command.env("TRIMARAN_DATA_DIR", ours).env("ETCD_DATA_DIR", theirs);
    };
    let mut all = server(flag);
    told(all.args(["--data-dir", flag]));
    assert_eq!(data_line(all), flag);
    let mut both = server(ours);
    told(&mut both);
    assert_eq!(data_line(both), ours);
    let mut one = server(theirs);
    one.env("ETCD_DATA_DIR", theirs);
    assert_eq!(data_line(one), theirs);
}

/// What starts a server, and a key through it once it serves.
fn served(dir: &Path, port: u16, more: &[&str], words: &[&str]) -> Output {
    let mut command = server("flags-served");
    let log = dir.with_extension("log");
    command.args(["--data-dir", text(dir), "--listen-client-urls"]);
    command.arg(format!("http://127.0.0.1:{port}")).args(more);
    command.stderr(std::fs::File::create(&log).expect("a log"));
    let mut server = Running::start(command);
    let output = || std::fs::read_to_string(&log).unwrap_or_default();
    wait_until("it is ready or gives up", || {
        output().contains("ready to serve client requests") || !lives(server.pid())
    });
    let answer = run(&[&["--endpoints", &format!("127.0.0.1:{port}")], words].concat());
    assert!(answer.code == Some(0), "{more:?}: {answer:?}\n{}", output());
    send(server.pid(), Signal::TERM);
    server.wait();
    answer
}

/// It refused to start, and advised another data directory: whoever had added a member to the list,
/// or written an address in another way, lost a node.
#[test]
#[ignore = "long"]
fn member_with_data_ignores_bootstrap_flags() {
    let dir = directory("flags-data");
    let port = port();
    served(&dir, port, &["--name", "a"], &["put", "k", "v"]);
    let longer = "a=http://127.0.0.1:1,b=http://127.0.0.1:2,c=http://127.0.0.1:3";
    for more in [
        &["--initial-cluster", longer][..],
        &["--initial-cluster", "not even a list", "--name", "z"],
        &["--initial-cluster-token", "other", "--initial-cluster-state", "existing"],
        &["--initial-advertise-peer-urls", "http://localhost:7"],
        &["--join", "127.0.0.1:1"],
    ] {
        assert_eq!(served(&dir, port, more, &["get", "k"]).out, "k\nv\n", "{more:?}");
    }
    let members = served(&dir, port, &[], &["member", "list"]).out;
    assert!(members.contains(", a, "), "it has its first name if none is given: {members}");
}

#[test]
fn server_logs_readiness_and_exits_cleanly_on_sigterm_and_sigint() {
    for signal in [Signal::TERM, Signal::INT] {
        let dir = directory(&format!("flags-ready-{}", signal.as_raw()));
        let log = dir.with_extension("log");
        let mut command = server("flags-ready");
        command.args(["--data-dir", text(&dir)]);
        command.stderr(std::fs::File::create(&log).expect("a log"));
        let mut server = Running::start(command);
        assert!(server.line().starts_with("trimaran "), "the block comes first");
        let output = || std::fs::read_to_string(&log).unwrap_or_default();
        wait_until("it is ready", || output().contains("ready to serve client requests"));
        send(server.pid(), signal);
        assert_eq!(server.wait(), Some(0), "{}", output());
    }
}
