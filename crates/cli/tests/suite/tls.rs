//! TLS from end to end: certificates that `certs` makes, servers and clients that use them, and what each side says
//! if something is wrong with them.

use crate::harness::{
    Cluster, Output, Running, command, directory, etcdctl, output, ports, run, text, wait_until,
    without_our_words,
};
use std::fs;
use std::io::Write;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// `trimaran certs --dir DIR WORDS`.
pub(crate) fn certs(dir: &Path, words: &[&str]) -> Output {
    run(&[&["certs", "--dir", text(dir)], words].concat())
}

/// A client that shows this certificate.
pub(crate) fn showing(mut program: Command, dir: &Path, name: &str) -> Command {
    program.env("ETCDCTL_CACERT", dir.join("ca.crt"));
    program.env("ETCDCTL_CERT", dir.join(format!("{name}.crt")));
    program.env("ETCDCTL_KEY", dir.join(format!("{name}.key")));
    program
}

/// Two addresses at which nobody listens.
pub(crate) fn free() -> [String; 2] {
    ports().map(|port| format!("127.0.0.1:{port}"))
}

/// A node that listens for clients there, with these flags, and its log.
pub(crate) fn server(name: &str, address: &str, flags: &[String]) -> (Running, PathBuf) {
    let dir = directory(name);
    let log = dir.with_extension("log");
    let mut program = command();
    program.args(["server", "--data-dir", text(&dir)]).args(flags);
    program.arg(format!("--listen-client-urls=https://{address}"));
    program.stderr(fs::File::create(&log).expect("a log"));
    (Running::start(program), log)
}

pub(crate) fn logged(log: &Path, part: &str) {
    wait_until(&format!("the log says {part:?}"), || {
        fs::read_to_string(log).unwrap_or_default().contains(part)
    });
}

#[test]
fn generated_keys_have_mode_0600_and_are_overwritten_only_with_force() {
    let dir = directory("tls-certs");
    assert!(certs(&dir, &["node", "n1", "a"]).err.contains("with `trimaran certs init`"));
    certs(&dir, &["init"]).ok();
    certs(&dir, &["node", "n1", "10.0.0.1", "n1.example"]).ok();
    certs(&dir, &["client", "app", "--days", "7"]).ok();
    for key in ["ca.key", "n1.key", "app.key"] {
        let mode = fs::metadata(dir.join(key)).expect("a key").permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{key}");
    }
    let before = fs::read(dir.join("app.key")).expect("a key");
    let again = certs(&dir, &["client", "app"]);
    assert!(again.code != Some(0) && again.err.contains("already exists"), "{again:?}");
    assert_eq!(fs::read(dir.join("app.key")).expect("a key"), before);
    let table = certs(&dir, &["list"]).ok();
    let lines: Vec<Vec<&str>> = table.lines().map(|it| it.split_whitespace().collect()).collect();
    assert_eq!(lines[1][..1], ["ca"], "{table}");
    assert_eq!(lines[2][..2], ["app", "7"], "{table}");
    assert!(lines[3].contains(&"10.0.0.1,") && lines[3].contains(&"n1.example"), "{table}");
    certs(&dir, &["client", "app", "--yes"]).ok();
    assert_ne!(fs::read(dir.join("app.key")).expect("a key"), before);
    assert!(certs(&dir, &["client", "../app"]).err.contains("is not a valid certificate name"));
}

#[test]
#[ignore = "needs etcdctl"]
fn etcdctl_reads_from_a_secure_cluster() {
    let cluster = Cluster::up_with("tls-etcdctl", 3, &["--secure"]);
    let dir = cluster.dir.join("certs");
    let urls: Vec<String> = cluster.endpoints().iter().map(|it| format!("https://{it}")).collect();
    let urls = urls.join(",");
    output(showing(command(), &dir, "root"), &["--endpoints", &urls, "put", "k", "v"]).ok();
    let got = output(showing(etcdctl(), &dir, "root"), &["--endpoints", &urls, "get", "k"]);
    assert_eq!(got.ok(), "k\nv\n");
}

#[test]
#[ignore = "long"]
fn secure_cluster_requires_a_client_certificate_and_enforces_roles() {
    let cluster = Cluster::up_with("tls-dev", 3, &["--secure"]);
    let dir = cluster.dir.join("certs");
    let plain = cluster.endpoints().join(",");
    let urls: Vec<String> = cluster.endpoints().iter().map(|it| format!("https://{it}")).collect();
    let urls = urls.join(",");
    let at = ["--endpoints", urls.as_str()];
    let put = output(showing(command(), &dir, "root"), &[&at[..], &["put", "k", "v"]].concat());
    assert_eq!(put.ok(), "OK\n");
    let nobody = output(
        command(),
        &[&at[..], &["--cacert", text(&dir.join("ca.crt")), "get", "k"]].concat(),
    );
    assert!(
        nobody.err.contains("requires a client certificate, but none was provided"),
        "{nobody:?}"
    );
    let untrusted = output(command(), &[&at[..], &["get", "k"]].concat());
    assert!(untrusted.err.contains("not signed by a trusted CA"), "{untrusted:?}");
    for refused in [nobody, untrusted] {
        assert!(refused.err.contains("try: pass --cacert FILE"), "{refused:?}");
    }
    let without = output(command(), &["--endpoints", &plain, "get", "k"]);
    assert!(without.err.contains("https://"), "{without:?}");
    // Whose name no user has may do nothing; a user what its role permits.
    certs(&dir, &["client", "app"]).ok();
    let app = |words: &[&str]| output(showing(command(), &dir, "app"), &[&at[..], words].concat());
    let root =
        |words: &[&str]| output(showing(command(), &dir, "root"), &[&at[..], words].concat());
    assert!(app(&["get", "k"]).err.contains("permission denied"));
    root(&["ctl", "user", "add", "app", "--no-password"]).ok();
    root(&["ctl", "role", "add", "app"]).ok();
    root(&["ctl", "role", "grant-permission", "app", "readwrite", "app/", "--prefix"]).ok();
    root(&["ctl", "user", "grant-role", "app", "app"]).ok();
    assert_eq!(app(&["put", "app/port", "80"]).ok(), "OK\n");
    assert!(app(&["get", "k"]).err.contains("permission denied"));
    // Its password is as good as its certificate, and better than that of somebody else.
    let password = fs::read_to_string(dir.join("root.password")).expect("a password");
    let user = format!("root:{}", password.trim());
    assert_eq!(app(&["--user", &user, "get", "k"]).ok(), "k\nv\n");
    assert!(app(&["--user", "root:x", "get", "k"]).err.contains("invalid user ID or password"));
    // The other nodes reach each other, and go on, with certificates too.
    let leader = cluster.leader().name;
    let killed = cluster.dev(&["kill", &leader]).ok();
    assert!(killed.contains("writes accepted again"), "{killed}");
    cluster.dev(&["start", &leader]).ok();
    let joined = cluster.dev(&["join"]).ok();
    assert!(joined.contains("now has 4 members"), "{joined}");
    let got = output(showing(command(), &dir, "root"), &[&at[..], &["get", "k"]].concat());
    assert_eq!(got.ok(), "k\nv\n");
}

#[test]
#[ignore = "long"]
fn a_revoked_client_is_cut_off_while_the_server_runs() {
    let dir = directory("tls-revoked");
    certs(&dir, &["init"]).ok();
    certs(&dir, &["node", "n1", "127.0.0.1"]).ok();
    for name in ["old", "good", "bad"] {
        certs(&dir, &["client", name]).ok();
    }
    // After --yes, only the new certificate was revoked, and the leaked one stayed valid.
    let replace = |name: &str| {
        for end in ["crt", "key"] {
            std::fs::copy(
                dir.join(format!("{name}.{end}")),
                dir.join(format!("leaked-{name}.{end}")),
            )
            .expect("a copy");
        }
        certs(&dir, &["client", name, "--yes"]).ok();
    };
    ["old", "good"].into_iter().for_each(replace);
    certs(&dir, &["revoke", "old"]).ok();
    certs(&dir, &["revoke", "good", "--replaced"]).ok();
    assert_eq!(certs(&dir, &["list"]).out.matches("revoked").count(), 3);
    let file = |flag: &str, name: &str| format!("--{flag}={}", text(&dir.join(name)));
    let [address, _] = free();
    let (_server, log) = server(
        "tls-revoked-data",
        &address,
        &[
            file("cert-file", "n1.crt"),
            file("key-file", "n1.key"),
            file("trusted-ca-file", "ca.crt"),
            file("client-crl-file", "crl.pem"),
        ],
    );
    logged(&log, "ready to serve client requests");
    let at = format!("https://{address}");
    let get = |name| output(showing(command(), &dir, name), &["--endpoints", &at, "get", "k"]);
    assert_eq!((get("good").code, get("bad").code), (Some(0), Some(0)));
    for name in ["old", "leaked-old", "leaked-good"] {
        assert!(get(name).err.contains("our certificate has been revoked"), "{name}");
    }
    logged(&log, "the certificate has been revoked");
    let mut watch = showing(command(), &dir, "bad");
    watch.args(["--endpoints", &at, "watch", "k"]);
    let _watch = Running::start(watch);
    logged(&log, "ready to serve client requests");
    certs(&dir, &["revoke", "bad"]).ok();
    wait_until("the new list counts", || {
        get("bad").err.contains("our certificate has been revoked")
    });
    assert_eq!(get("good").code, Some(0));
}

#[test]
#[ignore = "needs etcdctl and curl"]
fn auto_tls_serves_clients_and_the_metrics_port_stays_plaintext() {
    let [address, metrics] = free();
    let flags = ["--auto-tls".to_owned(), format!("--listen-metrics-urls=http://{metrics}")];
    let (_server, log) = server("tls-auto", &address, &flags);
    logged(&log, "ready to serve client requests");
    // Handshakes that do not go on are in nobody's way.
    let begun = (0..100).map(|_| {
        let mut socket = TcpStream::connect(&address).expect("it listens");
        socket.write_all(b"\x16\x03\x01").expect("it listens");
        socket
    });
    let begun: Vec<TcpStream> = begun.collect();
    let at = format!("https://{address}");
    let made = directory_of("tls-auto").join("fixtures/client/cert.pem");
    for trust in [
        &["--insecure-transport=false", "--insecure-skip-tls-verify"][..],
        &["--cacert", text(&made)],
    ] {
        let put = [trust, &["--endpoints", &at, "put", "k", "v"]].concat();
        assert_eq!(run(&put).ok(), "OK\n");
        assert_eq!(output(etcdctl(), &put).ok(), "OK\n");
    }
    let page = crate::harness::http::page(&metrics, "/metrics");
    assert!(page.contains("trimaran_"), "{page}");
    let curl = without_our_words(Command::new("curl"));
    let health = output(curl, &["--silent", "--insecure", &format!("{at}/health")]).ok();
    assert!(health.contains("\"health\":\"true\""), "{health}");
    let plain = crate::harness::http::page(&address, "/health");
    assert!(plain.contains("Client sent an HTTP request to an HTTPS server"), "{plain}");
    logged(&log, "plaintext request on a TLS port");
    assert!(begun.iter().all(crate::connections::is_closed), "when their time is over");
}

fn directory_of(name: &str) -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join(name)
}

#[test]
fn insecure_or_incomplete_tls_flags_are_rejected() {
    for (flags, part) in [
        (&["--client-cert-auth"][..], "requires --trusted-ca-file"),
        (&["--client-cert-auth", "--trusted-ca-file=x"], "requires --cert-file"),
        (&["--peer-client-cert-auth"], "requires --peer-cert-file"),
        (&["--cert-file=x"], "--cert-file requires --key-file"),
        (&["--listen-client-urls=https://127.0.0.1:0"], "requires --cert-file and --key-file"),
        (&["--listen-peer-urls=https://127.0.0.1:0"], "requires --peer-cert-file"),
        (&["--tls-min-version=TLS1.1"], "older versions are not secure"),
    ] {
        let output = run(&[&["server", "--data-dir=/dev/null/x"], flags].concat());
        assert!(output.code == Some(128) && output.err.contains(part), "{flags:?}: {output:?}");
    }
}

/// ZooKeeper let anybody join a quorum (CVE-2018-8012, CVE-2023-44981), and judged a certificate by where its
/// connection came from (CVE-2026-24281). Here all connections come from 127.0.0.1.
#[test]
#[ignore = "long"]
fn peer_port_accepts_only_a_certificate_for_a_member_address() {
    let dir = directory("tls-peers");
    certs(&dir, &["init"]).ok();
    certs(&dir, &["node", "member", "127.0.0.2"]).ok();
    certs(&dir, &["node", "other", "127.0.0.3"]).ok();
    certs(&dir, &["client", "app"]).ok();
    let file = |flag: &str, name: &str| format!("--{flag}={}", text(&dir.join(name)));
    let [client1, peer1] = free();
    let [client2, peer2] = free();
    // Every certificate of a node is valid for 127.0.0.1.
    let peer2 = peer2.replace("127.0.0.1", "127.0.0.2");
    let start = |name: &str, (client, peer): (&str, &str), shows: &str| {
        let flags = [
            format!("--name={name}"),
            format!("--listen-peer-urls=https://{peer}"),
            format!("--initial-cluster=n1=https://{peer1},n2=https://{peer2}"),
            file("cert-file", "member.crt"),
            file("key-file", "member.key"),
            file("peer-cert-file", &format!("{shows}.crt")),
            file("peer-key-file", &format!("{shows}.key")),
            file("peer-trusted-ca-file", "ca.crt"),
        ];
        server(&format!("tls-peers-{name}-{shows}"), client, &flags)
    };
    let (_n1, log) = start("n1", (&client1, &peer1), "member");
    for impostor in ["app", "other"] {
        let _n2 = start("n2", (&client2, &peer2), impostor);
        logged(&log, &format!(r#"the certificate was issued to \"{impostor}\""#));
    }
    let _n2 = start("n2", (&client2, &peer2), "member");
    logged(&log, "ready to serve client requests");
}
