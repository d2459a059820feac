//! Tests the binary when invoked as `etcd`: command lines, configuration files, joining by peer
//! URL, and systemd integration.

use crate::certificates::request;
use crate::gateway::open;
use crate::harness::{Running, TIMEOUT, directory, output, ports, program, send, with_clean_env};
use crate::tls::{certs, logged};
use rustix::process::Signal;
use std::fs;
use std::os::unix::net::UnixDatagram;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

const READY: &str = "ready to serve client requests";

/// Returns a command that runs the binary in `dir` as if through a symlink with this name.
pub(crate) fn called(name: &str, dir: &Path) -> Command {
    fs::create_dir_all(dir).expect("a directory");
    let mut command = with_clean_env(Command::new(program()));
    command.arg0(dir.join(name)).current_dir(dir);
    command
}

pub(crate) fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// Starts `etcd --name NAME FLAGS` and redirects all of its output to one file.
pub(crate) fn etcd(dir: &Path, name: &str, flags: &str) -> (Running, PathBuf) {
    let mut command = called("etcd", dir);
    let log = dir.join(format!("{name}.log"));
    command
        .args(["--name", name])
        .args(words(flags))
        .stderr(fs::File::create(&log).expect("a log"));
    (Running::start(command), log)
}

#[test]
fn etcd_command_line_starts_a_node_that_logs_only_json() {
    let dir = directory("as-etcd-line");
    assert!(output(called("etcd", &dir), &["--version"]).ok().starts_with("etcd Version: 3.7."));
    let [http] = ports();
    let flags = format!(
        "--listen-client-urls unix://socket:0 --listen-client-http-urls http://127.0.0.1:{http} \
         --listen-peer-urls https://127.0.0.1:0 --peer-auto-tls --max-request-bytes 3000000 --max-txn-ops=1 \
         --snapshot-count=10000 -logger zap --proxy=off --feature-gates=InitialCorruptCheck=true --cors="
    );
    let (mut server, log) = etcd(&dir, "a", &flags);
    logged(&log, READY);
    let ctl = |line: &str| {
        output(called("etcdctl", &dir), &words(&format!("--endpoints unix://socket:0 {line}")))
    };
    let call = |path, body: &str| open(&format!("127.0.0.1:{http}"), path, "", body).0;
    let put = |bytes: usize| format!(r#"{{"key":"aw==","value":"{}"}}"#, "AAAA".repeat(bytes / 3));
    assert_eq!(
        (call("/v3/kv/put", &put(2_900_000)), call("/v3/kv/put", &put(3_100_000))),
        (200, 400)
    );
    let txn = |count| {
        format!(
            r#"{{"success":[{}]}}"#,
            vec![r#"{"request_range":{"key":"YQ=="}}"#; count].join(",")
        )
    };
    assert_eq!((call("/v3/kv/txn", &txn(1)), call("/v3/kv/txn", &txn(2))), (200, 400));
    assert_eq!(ctl("get k --print-value-only").ok().len(), 2_899_999);
    send(server.pid(), Signal::TERM);
    assert_eq!((server.line(), server.wait()), (String::new(), Some(0)));
    let log = fs::read_to_string(log).expect("a log");
    let lines: Vec<serde_json::Value> =
        log.lines().map(|line| serde_json::from_str(line).expect(line)).collect();
    let ignored: Vec<_> = lines.iter().filter_map(|line| line["setting"].as_str()).collect();
    assert_eq!(
        ignored,
        ["--snapshot-count", "InitialCorruptCheck in --feature-gates", "--logger, --proxy"]
    );
    assert!(dir.join("a.etcd/member/snap/db/node.id").exists());
    let open = output(
        called("etcd", &dir),
        &words("--listen-peer-urls https://10.0.0.1:2380 --peer-auto-tls"),
    );
    assert!(open.err.contains("add --insecure"), "{open:?}");
}

#[test]
fn systemd_is_notified_of_each_state_and_sighup_reloads_the_log() {
    let dir = directory("as-etcd-systemd");
    let mut command = called("etcd", &dir);
    let configure = |level: &str| {
        let urls = "listen-client-urls: http://127.0.0.1:0\nlisten-peer-urls: http://127.0.0.1:0";
        fs::write(
            dir.join("etcd.yaml"),
            format!("name: a\n{urls}\nlog-outputs: [a.log]\nlog-level: {level}\n"),
        )
    };
    configure("warn").expect("write config");
    // Unix socket paths have a short length limit.
    let socket = std::env::temp_dir().join(format!("trimaran-notify-{}", std::process::id()));
    let systemd = UnixDatagram::bind(&socket).expect("a socket");
    systemd.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    let expect = |state: &str| {
        let mut buffer = [0; 256];
        let mut next = || {
            systemd.recv(&mut buffer).map(|length| buffer[..length].starts_with(state.as_bytes()))
        };
        assert!((0..2000).any(|_| next().expect(state)), "{state}");
    };
    command
        .args(["--config-file=etcd.yaml", "--name=b"])
        .env("NOTIFY_SOCKET", &socket)
        .env("WATCHDOG_USEC", "400000");
    let mut server = Running::start(command);
    ["READY=1", "WATCHDOG=1", "WATCHDOG=1"].into_iter().for_each(expect);
    logged(&dir.join("a.log"), "ignored when --config-file is set");
    assert!(dir.join("a.etcd").exists());
    fs::rename(dir.join("a.log"), dir.join("a.log.1")).expect("rotate log");
    configure("info").expect("write config");
    send(server.pid(), Signal::HUP);
    ["RELOADING=1", "READY=1"].into_iter().for_each(expect);
    logged(&dir.join("a.log"), r#""log_level":"info""#);
    send(server.pid(), Signal::TERM);
    expect("STOPPING=1");
    assert_eq!(server.wait(), Some(0));
    fs::remove_file(socket).expect("remove file");
}

#[test]
#[ignore = "needs openssl"]
fn an_added_member_joins_by_peer_urls_and_an_impostor_does_not() {
    let dir = directory("as-etcd-join");
    certs(&dir, &["init"]).ok();
    certs(&dir, &["node", "member", "127.0.0.1"]).ok();
    request(
        &dir,
        "other-cluster",
        "-CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.9",
    );
    let [client, first, second, third, spare] = ports();
    let url = |port| format!("https://127.0.0.1:{port}");
    let tls = |name| {
        format!(
            "--peer-cert-file {name}.crt --peer-key-file {name}.key --peer-trusted-ca-file ca.crt"
        )
    };
    let one = format!(
        "--listen-client-urls http://127.0.0.1:{client} --listen-peer-urls {} {}",
        url(first),
        tls("member")
    );
    let (_a, log) = etcd(&dir, "a", &one);
    logged(&log, READY);
    let ctl = |line: &str| {
        output(called("etcdctl", &dir), &words(&format!("--endpoints 127.0.0.1:{client} {line}")))
            .ok()
    };
    ["user add root:secret", "user grant-role root root", "auth enable"]
        .into_iter()
        .for_each(|it| drop(ctl(it)));
    let joining = |name: &str, own, listen, certificate| {
        format!(
            "--listen-client-urls http://127.0.0.1:0 --listen-peer-urls {} --initial-advertise-peer-urls {1} {2} \
             --initial-cluster a={3},{name}={1} --initial-cluster-state existing",
            url(listen),
            url(own),
            tls(certificate),
            url(first)
        )
    };
    let rejected = |name, flags: String| {
        output(called("etcd", &dir), &[&["--name", name][..], &words(&flags)].concat())
    };
    ctl(&format!("--user root:secret member add b --learner --peer-urls {}", url(second)));
    ctl(&format!("--user root:secret member add c --peer-urls {}", url(third)));
    let impostor = rejected("b", joining("b", second, spare, "other-cluster"));
    assert!(
        impostor.code == Some(1) && impostor.err.contains("is not valid for any host"),
        "{impostor:?}"
    );
    let members = [("b", second), ("c", third)]
        .map(|(name, port)| etcd(&dir, name, &joining(name, port, port, "member")));
    members.iter().for_each(|(_, log)| logged(log, READY));
    let list = ctl("--user root:secret member list");
    let roles: Vec<_> = ["b", "c"]
        .iter()
        .filter_map(|name| list.lines().find(|it| it.contains(&format!("started, {name},"))))
        .collect();
    assert!(
        roles.len() == 2 && roles[0].ends_with("true") && roles[1].ends_with("false"),
        "{list}"
    );
    let twin = rejected("d", joining("d", third, spare, "member"));
    assert!(twin.err.contains("has already been started"), "{twin:?}");
}
