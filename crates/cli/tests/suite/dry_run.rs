//! Tests that `doctor -- COMMAND_LINE` agrees with a real start, including the warnings about
//! settings.

use crate::as_etcd::{called, etcd, words};
use crate::certificates::authority;
use crate::consul_link::write;
use crate::harness::{Output, directory, listing, lives, output, ports, spawn, wait_until};
use crate::tls::{certs, logged};
use std::fs::{self, File};
use std::path::Path;

const READY: &str = "ready to serve client requests";
const NODE: &str = "--data-dir data --segment-bytes 65536 --listen-client-urls http://127.0.0.1:0 \
    --listen-peer-urls http://127.0.0.1:0";

const HTTPS: &str = "--listen-client-urls https://127.0.0.1:0";
const N1: &str = "--cert-file n1.crt --key-file n1.key --trusted-ca-file ca.crt";

fn doctor(dir: &Path, line: &str) -> Output {
    output(called("trimaran", dir), &words(&format!("doctor {line}")))
}

fn dry_run(dir: &Path, line: &str) -> Output {
    let before = listing(dir);
    let found = doctor(dir, &format!("-- {line}"));
    assert_eq!(listing(dir), before, "{line}");
    found
}

/// Runs the command line until the process is ready or exits. If it exits, returns its output as
/// the error.
fn start(dir: &Path, line: &str) -> Result<(), String> {
    let words = words(line);
    let log = File::create(dir.join("start.log")).unwrap();
    let mut command = called(words[0], dir);
    command.args(&words[1..]).stdout(log.try_clone().unwrap()).stderr(log);
    let mut child = spawn(&mut command);
    let printed = || fs::read_to_string(dir.join("start.log")).unwrap();
    let serves = || printed().contains(READY) || printed().contains("proxy is listening on");
    wait_until(line, || serves() || !lives(child.id().cast_signed()));
    child.kill().unwrap();
    child.wait().unwrap();
    if serves() { Ok(()) } else { Err(printed()) }
}

fn assert_both_accept(dir: &Path, line: &str) {
    let found = dry_run(dir, line);
    assert_eq!(found.code, Some(0), "{line}: {found:?}");
    assert_eq!(start(dir, line), Ok(()), "{line}");
}

fn assert_both_reject(dir: &Path, line: &str, cause: &str) {
    let found = dry_run(dir, line);
    assert!(found.code == Some(5) && found.out.contains(cause), "{line}: {found:?}");
    let printed = start(dir, line).expect_err(line);
    assert!(printed.contains(cause), "{line}: {printed}");
}

/// Regression test: `doctor` only checked flags and certificates, so it accepted most of these
/// command lines.
#[test]
#[ignore = "long"]
fn the_dry_run_rejects_whatever_a_real_start_rejects() {
    let dir = authority("dry-run-broken", &["app"]);
    fs::create_dir(dir.join("other")).unwrap();
    certs(&dir.join("other"), &["init"]).ok();
    write(&dir, "plain.yml", "data-dir: /dev/null/x");
    write(&dir, "need.cfg", "dataDir=need\nclientPort=0\nssl.clientAuth=need");
    write(&dir, "deny.hcl", r#"acl { default_policy = "deny" }"#);
    write(&dir, "junk", "{");
    write(&dir, "empty", "");
    write(&dir.join("old.etcd/member/snap"), "db", "");
    write(&dir.join("zk/version-2"), "snapshot.1", "x");
    write(&dir, "zoo.cfg", "dataDir=zk\nclientPort=0\nclientPortAddress=127.0.0.1");
    write(&dir, "acl.hcl", "prot = 1");
    let [port] = ports();
    let twice = format!(
        "--listen-client-urls http://127.0.0.1:{port} --listen-metrics-urls http://0.0.0.0:{port}"
    );
    for [flags, cause] in [
        ["--wal-dir w", "--wal-dir is not supported"],
        ["--config-file absent", "absent"],
        ["--cert-file n1.crt --key-file app.key", "app.key"],
        [&format!("{HTTPS} --auto-tls --trusted-ca-file absent"), "absent"],
        [
            &format!("{HTTPS} --auto-tls --trusted-ca-file ca.crt --client-crl-file absent"),
            "absent",
        ],
        [&format!("{HTTPS} {N1} --client-crl-file other/crl.pem"), "not issued by a trusted CA"],
        [
            &format!("{HTTPS} {N1} --trusted-ca-file other/ca.crt --client-crl-file crl.pem"),
            "not issued by a trusted CA",
        ],
        ["--trusted-ca-file ca.crt", "has no effect without TLS"],
        [&format!("{N1} --client-cert-auth"), "has no effect without TLS"],
        ["--peer-trusted-ca-file ca.crt", "has no effect without TLS"],
        [
            "--peer-cert-file n1.crt --peer-key-file n1.key --peer-trusted-ca-file ca.crt",
            "has no effect without TLS",
        ],
        ["--config-file plain.yml --client-crl-file crl.pem", "--client-crl-file is not supported"],
        ["--zookeeper-config need.cfg", "ssl.clientAuth=need has no effect"],
        ["--quorums 2/2", "was removed"],
        ["--votes n1=2", "was removed"],
        ["--client-crl-file absent", "has no effect without TLS"],
        ["--peer-crl-file absent", "has no effect without TLS"],
        ["--peer-cert-allowed-cn n1", "has no effect without TLS"],
        ["--auth-token jwt,sign-method=RS256,priv-key=junk", "--auth-token"],
        ["--root-password-file empty", "the first line is empty"],
        ["--encryption-key-file junk", "junk"],
        ["--zookeeper-sasl-users absent", "absent"],
        ["--zookeeper-config zoo.cfg", "version-2"],
        ["--listen-consul-urls http://127.0.0.1:0 --consul-config-dir acl.hcl", "prot"],
        ["--listen-client-http-urls http://0.0.0.0:0", "--insecure"],
        ["--listen-metrics-urls http://203.0.113.77:1234", "cannot listen on"],
        ["--listen-client-urls unix:///absent/socket", "cannot listen on"],
        [&twice, "another configured listener"],
        ["--data-dir junk/data", "junk/data"],
        ["--data-dir= --name old", "contains etcd data"],
        ["--log-level loud", "--log-level"],
        ["--log-format xml", "--log-format"],
        ["--log-outputs absent/log", "absent/log"],
        ["--enable-log-rotation --log-rotation-config-json {", "--log-rotation-config-json"],
        ["--audit-log data/absent/log", "the audit log"],
        ["--audit-log zk", "the audit log"],
    ] {
        assert_both_reject(&dir, &format!("etcd {NODE} {flags}"), cause);
        assert!(!dir.join("data").exists(), "{flags}: the server left a directory behind");
    }
    assert_other_programs_reject(&dir);
}

fn assert_other_programs_reject(dir: &Path) {
    for [line, cause] in [
        ["etcd grpc-proxy start", "trimaran proxy"],
        ["java org.apache.zookeeper.server.quorum.QuorumPeerMain zoo.cfg", "version-2"],
        ["zkServer.sh start-foreground", "`java` wrapper"],
        ["consul agent -dev -config-file acl.hcl", "prot"],
        ["trimaran proxy --listen 0.0.0.0:0", "--insecure"],
        ["consul agent -dev -config-file deny.hcl", "while ACLs are disabled"],
        ["trimaran proxy --listen nonsense", "cannot listen on"],
        [
            &format!("trimaran agent --join 127.0.0.1:1 --data-dir a {N1}"),
            "has no effect without TLS",
        ],
        ["trimaran proxy --cacert absent", "absent"],
        [
            &format!("trimaran proxy {N1} --client-crl-file other/crl.pem"),
            "not issued by a trusted CA",
        ],
        ["trimaran proxy --endpoints 127.0.0.1:23790", "the proxy's own address"],
        ["trimaran proxy --log-level loud", "--log-level"],
    ] {
        assert_both_reject(dir, line, cause);
    }
}

#[test]
#[ignore = "long"]
fn the_dry_run_accepts_whatever_a_real_start_accepts() {
    let dir = authority("dry-run-good", &[]);
    write(&dir, "key", &"ab12".repeat(16));
    write(&dir, "zoo.cfg", "dataDir=zk\nclientPort=0\nclientPortAddress=127.0.0.1");
    for flags in [
        &format!(
            "{HTTPS} --auto-tls --trusted-ca-file ca.crt --peer-auto-tls --audit-log ./data/audit.log"
        ),
        "--cert-file n1.crt --key-file n1.key --log-outputs stderr,node.log --enable-log-rotation",
        "--discovery https://discovery.example --force --listen-client-urls unix://socket:0",
        "--data-dir fresh --auto-tls --listen-client-urls https://127.0.0.1:0,unix://fresh/socket",
        "--data-dir new/deep/data --encryption-key-file key",
        "--data-dir zk/trimaran --zookeeper-config zoo.cfg",
    ] {
        assert_both_accept(&dir, &format!("trimaran server {NODE} {flags}"));
    }
    assert_both_accept(&dir, "trimaran proxy --listen 127.0.0.1:0 --endpoints 127.0.0.1:1");
    let standalone = "dataDir=alone\nclientPort=0\nclientPortAddress=127.0.0.1\nsslQuorum=true\n\
        ssl.quorum.keyStore.location=n1.pem\nssl.quorum.trustStore.location=ca.crt\nssl.quorum.trustStore.type=PEM";
    write(&dir, "alone.cfg", standalone);
    let alone = "--data-dir alone/trimaran --zookeeper-config alone.cfg";
    assert_both_accept(&dir, &format!("trimaran server {NODE} {alone}"));
    // These flags conflict with the data directories created above.
    assert_both_reject(&dir, &format!("etcd {NODE} --protocol zab"), "was created for raft");
    assert_both_reject(&dir, &format!("etcd {NODE} --data-dir new/deep/data"), "encrypted");
}

/// Regression test: all words before the first flag were skipped, so any command line passed.
#[test]
fn a_command_line_that_starts_no_server_fails_the_dry_run() {
    let dir = directory("dry-run-other");
    for line in ["./start.sh zoo.cfg", "trimaran dev", "consul members", "A=/bin/etcd"] {
        let found = doctor(&dir, &format!("-- {line}"));
        assert!(found.err.contains("does not start a server"), "{line}: {found:?}");
    }
}

#[test]
fn the_log_the_dry_run_and_cluster_doctor_give_the_same_warning() {
    let dir = directory("dry-run-warned");
    let [port] = ports();
    let flags =
        format!("{NODE} --listen-client-urls http://127.0.0.1:{port} --corrupt-check-time 1h");
    let (_server, log) = etcd(&dir, "a", &flags);
    let why = "members verify their own checksums";
    logged(&log, why);
    logged(&log, READY);
    wait_until("doctor warns", || {
        let found = doctor(&dir, &format!("--endpoints 127.0.0.1:{port}")).out;
        found.contains(&format!("warning  --corrupt-check-time on a: {why}"))
    });
    let mut command = called("trimaran", &dir);
    command.env("ETCD_SERVICE_HOST", "10.0.0.1");
    let found = output(command, &words(&format!("doctor -- etcd {flags}"))).ok();
    for part in [
        why,
        &format!("127.0.0.1:{port} is in use"),
        "data is in use",
        "ignored: ETCD_SERVICE_HOST",
    ] {
        assert!(found.contains(part), "{part}: {found}");
    }
    let mut command = called("trimaran", &dir);
    command.env("TRIMARAN_ENCRYPTION_KEYFILE", "key");
    let found = output(command, &words(&format!("doctor -- etcd {flags}")));
    assert_eq!(found.code, Some(5), "{found:?}");
    assert!(found.out.contains("try: rename it to TRIMARAN_ENCRYPTION_KEY_FILE"), "{found:?}");
}
