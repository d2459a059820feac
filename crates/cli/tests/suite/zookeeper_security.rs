//! Tests the authentication and key store settings of `zoo.cfg` with real processes.

use crate::harness::zookeeper::{
    CONNECTION_LOSS, Client, LOGIN_REQUIRED, NO_AUTH, challenge, log_in, respond, string, word,
};
use crate::harness::{Running, directory, ports, run, text, wait_until};
use crate::tls::logged;
use crate::zoo_cfg::start;
use std::fs;
use std::io::Write;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use tls::{Files, KeyPair, Options, Password, Security};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const NULL: [u8; 4] = [0xff; 4];

/// A single server whose users `ann` and `boss` have the password `pw`.
struct Server {
    process: Running,
    dir: PathBuf,
    port: u16,
    etcd: String,
}

impl Server {
    fn start(name: &str, lines: &str, flags: &[&str]) -> Self {
        let dir = directory(name);
        let [peer, port, etcd] = ports();
        let etcd = format!("127.0.0.1:{etcd}");
        let jaas = dir.with_extension("jaas");
        fs::write(&jaas, "Server { a.Module required user_ann=pw user_boss=pw; };").unwrap();
        let lines = format!("server.1=127.0.0.1:{peer}:1;127.0.0.1:{port}\n{lines}");
        let users = format!("-Djava.security.auth.login.config={}", text(&jaas));
        let listen = format!("--listen-client-urls=http://{etcd}");
        let process = start(&dir, 1, &lines, &[&[users.as_str(), &listen], flags].concat());
        Self { process, dir, port, etcd }
    }

    fn connect(&self) -> Client {
        Client::connect(self.port, 0, None)
    }
}

#[test]
fn each_connection_of_a_session_must_authenticate_if_required() {
    let server =
        Server::start("login-required", "sessionRequireClientSASLAuth=true\nsuperUser.a=boss", &[]);
    let mut anonymous = server.connect();
    assert_eq!(anonymous.set("/a", "x"), Err(LOGIN_REQUIRED));
    assert_eq!(anonymous.get("/"), Err(CONNECTION_LOSS));
    assert_eq!(log_in(server.connect(), "ann", "guess").err(), Some(LOGIN_REQUIRED));
    logged(&server.dir.join("log"), "authentication is required");

    let mut ann = log_in(server.connect(), "ann", "pw").unwrap();
    let of_another = [vec![0, 0, 0, 1, 0, 0, 0, 31], string("sasl"), string("bob")].concat();
    ann.call(1, &[&string("/lock"), &string("held"), &of_another, &[0, 0, 0, 1]]).unwrap();
    let resume = || Client::connect(server.port, 0, Some(&ann.session));
    assert_eq!(resume().call(101, &[&[0; 20]]), Err(LOGIN_REQUIRED), "setWatches");
    assert_eq!(resume().close(), Err(LOGIN_REQUIRED));
    assert_eq!(log_in(resume(), "ann", "pw").unwrap().get("/lock"), Err(NO_AUTH));
    assert_eq!(log_in(server.connect(), "boss", "pw").unwrap().text("/lock"), Ok("held".into()));
}

#[test]
fn no_other_port_exposes_a_tree_that_is_only_protected_by_authentication() {
    let lines = "enforce.auth.enabled=true\nenforce.auth.schemes=x509, sasl";
    let server = Server::start("login-other-ways", lines, &[]);
    log_in(server.connect(), "ann", "pw").unwrap().set("/ab", "secret").unwrap();
    for line in ["GET /ui/api/view/zookeeper/znode?path=L2Fi", "POST /v3/maintenance/snapshot"] {
        let mut socket = TcpStream::connect(&server.etcd).unwrap();
        let request = format!("{line} HTTP/1.0\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n");
        socket.write_all(request.as_bytes()).unwrap();
        let response = std::io::read_to_string(socket).unwrap();
        assert!(response.contains("the cluster is closed"), "{response}");
    }
    assert!(word(server.port, "dump").unwrap().contains("not in the whitelist"));

    let doctor =
        run(&["doctor", "-w", "json", "--command-timeout=60s", "--endpoints", &server.etcd]);
    let report: serde_json::Value = serde_json::from_str(&doctor.out).expect(&doctor.err);
    let address = format!("127.0.0.1:{}", server.port);
    let row = report["listeners"].as_array().unwrap().iter().find(|it| it["address"] == address);
    assert_eq!(row.unwrap()["read"], "metrics");

    let mut open = Server::start("login-open", lines, &["--open"]);
    assert_ne!(open.process.wait(), Some(0));
    logged(&open.dir.join("log"), "remove --open");
}

#[test]
fn a_client_that_is_allowed_to_fail_login_stays_anonymous_and_cannot_retry() {
    let server = Server::start("login-failed", "allowSaslFailedClients=true", &[]);
    let mut client = server.connect();
    let nonce = challenge(&mut client);
    for password in ["guess", "pw"] {
        assert_eq!(respond(&mut client, &nonce, "ann", password), Ok(NULL.into()));
    }
    let identities = client.call(107, &[]).unwrap();
    assert!(!String::from_utf8_lossy(&identities).contains("ann"));
}

fn store(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/golden/pkcs12").join(name)
}

/// Opens a session over TLS and returns the error code of a ping.
async fn ping(port: u16, key_store: Option<PathBuf>) -> std::io::Result<i32> {
    let own = key_store.map(|it| KeyPair { certificate: it.clone(), key: it });
    let mut files = Files { own, authorities: Some(store("ca.crt")), ..Files::default() };
    files.passwords.own = Some(Password::Text("changeit".into()));
    let security = Security::new(Options { files, ..Options::default() }).unwrap();
    let mut stream = tls::dial(Some(&security), &format!("https://127.0.0.1:{port}")).await?;
    stream
        .write_all(&[string([0; 28]), string([255, 255, 255, 254, 0, 0, 0, 11])].concat())
        .await?;
    // Skip the connect response, and the ping response up to its error code.
    stream.read_exact(&mut [0; 56]).await?;
    stream.read_i32().await
}

#[test]
#[ignore = "long"]
fn an_ensemble_uses_pkcs12_stores_for_its_clients_and_its_quorum() {
    let home = directory("login-stores");
    let [peer1, peer2, plain1, plain2, secure1, secure2] = ports();
    let mut lines = format!(
        "server.1=127.0.0.1:{peer1}:1;127.0.0.1:{plain1}\nserver.2=127.0.0.1:{peer2}:2;127.0.0.1:{plain2}\n\
         sslQuorum=true\nsecureClientPortAddress=127.0.0.1\nenforce.auth.enabled=true\nenforce.auth.schemes=x509\n"
    );
    for [key, file] in [
        ["keyStore", "keytool-pkcs12.jks"],
        ["trustStore", "openssl-trust.p12"],
        ["quorum.keyStore", "openssl-aes128.p12"],
        ["quorum.trustStore", "keytool-trust.p12"],
    ] {
        lines +=
            &format!("ssl.{key}.location={}\nssl.{key}.password=changeit\n", text(&store(file)));
    }
    let _first = start(&home.join("1"), 1, &format!("{lines}secureClientPort={secure1}"), &[]);
    let _second = start(&home.join("2"), 2, &format!("{lines}secureClientPort={secure2}"), &[]);
    assert_eq!(Client::connect(plain1, 0, None).get("/"), Err(LOGIN_REQUIRED));
    let runtime = tokio::runtime::Runtime::new().unwrap();
    wait_until("a client with a certificate is served", || {
        runtime.block_on(ping(secure2, Some(store("openssl-legacy.p12")))).ok() == Some(0)
    });
    runtime.block_on(ping(secure2, None)).unwrap_err();
    assert!(!fs::read_to_string(home.join("1/log")).unwrap().contains("changeit"));
}

/// Regression test: an anonymous client could set a hard quota that blocked the owner's writes, and
/// the owner could not remove it.
#[test]
fn only_an_administrator_of_a_subtree_can_set_its_quota() {
    const LIMITS: &str = "/zookeeper/quota/app/zookeeper_limits";
    let server = Server::start("quota-admin", "", &[]);
    let mut ann = log_in(server.connect(), "ann", "pw").unwrap();
    let of_ann = [vec![0, 0, 0, 1, 0, 0, 0, 31], string("sasl"), string("ann")].concat();
    ann.call(1, &[&string("/app"), &string(""), &of_ann, &[0; 4]]).unwrap();
    ann.set("/zookeeper/quota/app", "").unwrap();

    let mut anonymous = server.connect();
    assert_eq!(anonymous.set(LIMITS, "countHardLimit=1"), Err(NO_AUTH));
    ann.set("/app/a", "").unwrap();
    ann.set(LIMITS, "countHardLimit=2").unwrap();
    assert_eq!(anonymous.call(2, &[&string(LIMITS), &NULL]), Err(NO_AUTH));
    assert_eq!(ann.set("/app/b", ""), Err(-125), "QuotaExceeded");
}

/// Regression test: `#` does not start a comment in a JAAS file, so the apparently commented-out
/// user could log in.
#[test]
fn a_jaas_file_with_a_user_after_a_hash_sign_is_rejected() {
    let dir = directory("jaas-hash");
    fs::create_dir_all(&dir).unwrap();
    let jaas = dir.join("jaas");
    fs::write(&jaas, "Server { a.Module required user_ann=pw\n# user_old=pw\n; };").unwrap();
    let data = dir.join("data");
    let found = run(&[
        "doctor",
        "--",
        "server",
        "--data-dir",
        text(&data),
        "--zookeeper-sasl-users",
        text(&jaas),
    ]);
    assert!(found.code != Some(0) && found.out.contains("line 2"), "{found:?}");
}
