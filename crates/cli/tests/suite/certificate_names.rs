//! Tests how Consul agents and ZooKeeper ACLs interpret the names in a certificate.

use crate::as_etcd::{called, words};
use crate::certificates::{N1, authority, files, request, serving};
use crate::consul_link::{Host, write};
use crate::harness::consul::call;
use crate::harness::zookeeper::{Client, NO_AUTH, string};
use crate::harness::{Running, TIMEOUT, output, ports, wait_until};
use crate::tls::certs;
use std::fs;
use std::path::Path;
use tls::{Files, KeyPair, Options, Security};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

/// Regression test: any host with a certificate for its own address could impersonate a server and
/// receive the agent's tokens.
#[test]
fn with_verify_server_hostname_an_agent_rejects_a_certificate_for_an_address() {
    let dir = authority("names-agent", &[]);
    certs(&dir, &words("node host 127.76.1.1")).ok();
    let tls =
        r#"ca_file = "ca.crt" cert_file = "host.crt" key_file = "host.key" verify_outgoing = true"#;
    write(&dir, "tls.hcl", tls);
    let _server = Host::start(&dir, "127.76.1.1", "-server -bootstrap -config-file tls.hcl");
    let join = "-retry-join 127.76.1.1 -config-file tls.hcl";
    Host::start(&dir, "127.76.1.2", join).wait_for_status("PUT /v1/kv/k", 200);
    let strict =
        Host::start(&dir, "127.76.1.3", &format!("{join} -hcl verify_server_hostname=true"));
    wait_until("the agent rejects the certificate", || {
        assert_ne!(strict.call("PUT /v1/kv/k", "").map(|it| it.status), Some(200));
        fs::read_to_string(&strict.log).unwrap().contains("is not valid for server.dc1.consul")
    });
}

#[test]
fn flags_that_would_bypass_verify_server_hostname_are_rejected() {
    let dir = authority("names-flags", &[]);
    write(&dir, "tls.hcl", "verify_server_hostname = true");
    // The data directory cannot be created, so the process exits even if it wrongly accepts the
    // flags.
    let agent = "agent --data-dir ca.crt/d --config-dir tls.hcl --join HTTP://127.0.0.1:1";
    let server = "server --data-dir ca.crt/d --consul-config-dir tls.hcl --listen-consul-urls http://127.0.0.1:0 \
        --listen-client-urls https://127.0.0.1:0 --cert-file n1.crt --key-file n1.key \
        --listen-peer-urls https://127.0.0.1:0 --peer-cert-file n1.crt --peer-key-file n1.key --peer-trusted-ca-file ca.crt";
    let [agent, server] =
        [agent, server].map(|it| output(called("trimaran", &dir), &words(it)).err);
    assert!(
        agent.contains("does not use TLS") && server.contains("verify_server_hostname is set"),
        "{agent}{server}"
    );
}

/// Runs a command that joins a server whose certificate contains only an IP address, and waits
/// until the command logs `text`.
fn join_logs(name: &str, line: &str, text: &str) {
    let dir = authority(name, &[]);
    write(&dir, "tls.hcl", r#"ca_file = "ca.crt" verify_server_hostname = true"#);
    let (_server, url, _) = serving(&format!("{name}-data"), &files(&dir, &N1));
    let line = format!("{line} --data-dir d --listen-consul-urls http://127.0.0.1:0");
    let line = if line.contains("--join") { line } else { format!("{line} --join {url}") };
    let mut program = called("trimaran", &dir);
    program.args(words(&line)).stderr(fs::File::create(dir.join("log")).unwrap());
    let _joiner = Running::start(program);
    wait_until(text, || fs::read_to_string(dir.join("log")).unwrap().contains(text));
}

#[test]
fn agent_flags_determine_the_expected_server_name() {
    let line = "agent --config-dir tls.hcl --listen-dns-urls none --consul-datacenter east --consul-domain example";
    join_logs("names-datacenter", line, "is not valid for server.east.example");
}

/// Regression test: the agent trusted the system CAs instead. The name is only checked after the
/// chain is verified, so a name error proves that the right CA was used.
#[test]
fn an_agent_with_certificate_flags_still_uses_the_ca_from_its_config_files() {
    let line = "agent --config-dir tls.hcl --listen-dns-urls none --cert n1.crt --key n1.key";
    join_logs("names-ca", line, "is not valid for server.dc1.consul");
}

#[test]
fn with_verify_server_hostname_a_joining_server_verifies_the_server_name() {
    let [client, peer] = ports();
    let line = format!(
        "server --name n2 --consul-config-dir tls.hcl --listen-client-urls https://127.0.0.1:{client} --cert-file n1.crt --key-file n1.key \
         --listen-peer-urls https://127.0.0.1:{peer} --peer-cert-file n1.crt --peer-key-file n1.key --peer-trusted-ca-file ca.crt \
         --peer-cert-allowed-cn n1"
    );
    join_logs("names-join", &line, "is not valid for server.dc1.consul");
    join_logs("names-plain", &format!("{line} --join http://127.0.0.1:1"), "does not use TLS");
}

/// Connects a ZooKeeper client through a relay on `runtime` that presents the certificate
/// `NAME.crt`.
fn client(runtime: &Runtime, dir: &Path, name: &str, port: u16) -> Client {
    let [certificate, key] = ["crt", "key"].map(|end| dir.join(format!("{name}.{end}")));
    let own = Some(KeyPair { certificate, key });
    let files = Files { own, authorities: Some(dir.join("ca.crt")), ..Files::default() };
    let security = Security::new(Options { files, ..Options::default() }).unwrap();
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
    let relay = listener.local_addr().unwrap().port();
    let url = format!("https://127.0.0.1:{port}");
    runtime.spawn(async move {
        while let Ok((mut plain, _)) = listener.accept().await {
            let mut secure = tls::dial(Some(&security), &url).await.unwrap();
            let _ = tokio::io::copy_bidirectional(&mut plain, &mut secure).await;
        }
    });
    Client::connect(relay, 0, None)
}

/// Regression test: after an import, a client with an email address or a `UID` in its subject got
/// NoAuth on its own znodes.
#[test]
#[ignore = "needs openssl"]
fn an_acl_matches_a_subject_in_java_format_or_in_release_0_1_format() {
    let of_java = "1.2.840.113549.1.9.1=#1603614062,UID=7,CN=ann";
    let of_v1 = "Email=a@b,uid=7,CN=ann";
    let dir = authority("names-subject", &["bob"]);
    let signed = "-CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE";
    request(&dir, "ann", &format!("{signed} -subj /CN=ann/UID=7/emailAddress=a@b"));
    let [port] = ports();
    let mut flags = files(&dir, &N1);
    flags.push(format!("--listen-zookeeper-urls=tls://127.0.0.1:{port}"));
    let _server = serving("names-subject-data", &flags);
    let runtime = Runtime::new().unwrap();
    let [mut ann, mut bob] = ["ann", "bob"].map(|name| client(&runtime, &dir, name, port));
    let entry = |scheme, id| [vec![0, 0, 0, 31], string(scheme), string(id)].concat();
    for (path, scheme, id) in
        [("/v1", "x509", of_v1), ("/java", "x509", of_java), ("/own", "auth", "")]
    {
        ann.call(1, &[&string(path), &string(""), &[0, 0, 0, 1], &entry(scheme, id), &[0; 4]])
            .unwrap();
        assert_eq!([ann.get(path).err(), bob.get(path).err()], [None, Some(NO_AUTH)], "{path}");
    }
    // Both formats are stored, because rolling back to ZooKeeper needs one and downgrading to 0.1
    // needs the other.
    let both = [vec![0, 0, 0, 2], entry("x509", of_java), entry("x509", of_v1)].concat();
    assert!(ann.call(6, &[&string("/own")]).unwrap().starts_with(&both));
}

#[test]
fn a_node_warns_if_its_own_chain_is_too_large() {
    let dir = authority("names-chain", &[]);
    let [own, root] = ["n1.crt", "ca.crt"].map(|it| fs::read_to_string(dir.join(it)).unwrap());
    write(&dir, "n1.crt", &(own + &root.repeat(5)));
    let (_server, _, log) = serving("names-chain-data", &files(&dir, &N1));
    let log = fs::read_to_string(log).unwrap();
    assert!(
        log.lines().any(|it| it.contains("n1.crt") && it.contains("5 additional certificates")),
        "{log}"
    );
}

#[test]
fn the_peer_handshake_metric_is_exported_once() {
    let dir = authority("names-pools", &[]);
    let peer = [
        ("peer-cert-file", "n1.crt"),
        ("peer-key-file", "n1.key"),
        ("peer-client-cert-file", "n1.crt"),
        ("peer-client-key-file", "n1.key"),
        ("peer-trusted-ca-file", "ca.crt"),
    ];
    let [port, peer_port] = ports();
    let mut flags = files(&dir, &[&N1[..], &peer].concat());
    flags.push(format!("--listen-metrics-urls=http://127.0.0.1:{port}"));
    flags.push(format!("--listen-peer-urls=https://127.0.0.1:{peer_port}"));
    let _server = serving("names-pools-data", &flags);
    let metrics = call(port, "GET /metrics", "", TIMEOUT).unwrap().body;
    assert_eq!(metrics.matches("trimaran_tls_handshakes_waiting{").count(), 2);
}
