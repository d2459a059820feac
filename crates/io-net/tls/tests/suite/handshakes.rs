//! Tests both sides of a TLS connection, with valid certificates and with every kind of invalid
//! certificate.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "in a test a panic is the message"
)]

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use std::fs;
use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tls::issue::{Authority, Days, Issued, Purpose};
use tls::{
    Error, Files, KeyPair, Options, Role, Rules, Security, Stream, TlsFailure, accept, dial,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

const YEAR: Days = Days { from: 0, until: 365 };
const LOCAL: &str = "127.0.0.1";

/// A timeout that is generous enough for any machine.
const LONG: Duration = Duration::from_secs(60);

/// A test CA and the directory that holds its files.
struct Home {
    dir: PathBuf,
    authority: Authority,
}

impl Home {
    fn new(name: &str) -> Self {
        let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
        let _ = fs::remove_dir_all(&dir);
        fs::create_dir_all(&dir).unwrap();
        let issued = Authority::create(name, YEAR).unwrap();
        fs::write(dir.join("ca.crt"), &issued.certificate).unwrap();
        Self { dir, authority: Authority::load(&issued).unwrap() }
    }

    fn write(&self, name: &str, issued: &Issued) {
        fs::write(self.dir.join(format!("{name}.crt")), &issued.certificate).unwrap();
        fs::write(self.dir.join(format!("{name}.key")), &issued.key).unwrap();
    }

    /// Issues a node certificate, and returns options for accepting and dialing with it.
    fn node(&self, name: &str, host: &str, days: Days) -> Options {
        let hosts = [host.to_owned()];
        self.write(name, &self.authority.issue(name, Purpose::Node(&hosts), days).unwrap());
        self.options(name, Role::Peer)
    }

    fn options(&self, name: &str, role: Role) -> Options {
        let path = |end: &str| self.dir.join(format!("{name}.{end}"));
        let own = Some(KeyPair { certificate: path("crt"), key: path("key") });
        let files = Files { own, authorities: Some(self.dir.join("ca.crt")), ..Files::default() };
        Options { files, rules: Rules::default(), role }
    }
}

fn security(options: &Options) -> Arc<Security> {
    Security::new(options.clone()).unwrap()
}

/// The result for one side of a connection, after both sides have exchanged a message.
type Outcome = Result<Stream, String>;

async fn meet(dials: &Security, accepts: &Security, host: &str) -> (Outcome, Outcome) {
    let listener = TcpListener::bind((LOCAL, 0)).await.unwrap();
    let url = format!("https://{host}:{}", listener.local_addr().unwrap().port());
    let near = async {
        let mut stream = dial(Some(dials), &url).await?;
        stream.write_all(b"!").await?;
        stream.read_u8().await?;
        Ok(stream)
    };
    let far = async {
        let mut stream = accept(Some(accepts), listener.accept().await?.0).await?;
        stream.write_all(b"!").await?;
        stream.read_u8().await?;
        Ok(stream)
    };
    let (near, far) = timeout(LONG, async { tokio::join!(near, far) }).await.unwrap();
    let text = |why: std::io::Error| {
        TlsFailure::of(&why).map_or_else(|| why.to_string(), ToString::to_string)
    };
    (near.map_err(text), far.map_err(text))
}

/// Regression test: HAProxy offers both protocols. It used to get HTTP/1.1, and so could not make
/// gRPC calls.
#[tokio::test]
async fn a_client_that_offers_both_http_versions_gets_http2() {
    use rustls::pki_types::{CertificateDer, pem::PemObject};
    let home = Home::new("alpn");
    let role = Role::Server { client_certificates: false };
    let security = Security::new(Options { role, ..home.node("n1", LOCAL, YEAR) }).unwrap();
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(home.dir.join("ca.crt")).unwrap()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = rustls::ClientConfig::builder_with_provider(provider);
    let config = config.with_safe_default_protocol_versions().unwrap();
    let config = config.with_root_certificates(roots).with_no_client_auth();
    let listener = TcpListener::bind((LOCAL, 0)).await.unwrap();
    for (offered, chosen) in
        [("h2,http/1.1", "h2"), ("http/1.1,h2", "h2"), ("http/1.1", "http/1.1")]
    {
        let mut config = config.clone();
        config.alpn_protocols = offered.split(',').map(Vec::from).collect();
        let socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
        let accepted = accept(Some(&security), listener.accept().await.unwrap().0);
        let (dialled, _) =
            tokio::join!(connector.connect(LOCAL.try_into().unwrap(), socket), accepted);
        assert_eq!(dialled.unwrap().get_ref().1.alpn_protocol(), Some(chosen.as_bytes()));
    }
}

#[tokio::test]
async fn mutual_tls_exposes_the_common_name_of_each_peer() {
    let home = Home::new("good");
    let a = home.node("a", LOCAL, YEAR);
    let b = home.node("b", LOCAL, YEAR);
    let (near, far) = meet(&security(&a), &security(&b), LOCAL).await;
    let near = near.unwrap();
    let far = far.unwrap();
    let name = |stream: &Stream| stream.peer().unwrap().certificate().unwrap().common_name;
    assert_eq!((name(&near).as_deref(), name(&far).as_deref()), (Some("b"), Some("a")));
    assert!(far.peer().unwrap().covers(LOCAL) && !far.peer().unwrap().covers("127.0.0.2"));
}

#[tokio::test]
async fn bad_certificate_is_explained_on_both_sides() {
    let home = Home::new("bad");
    let untrusted = Home::new("untrusted");
    let good = home.node("good", LOCAL, YEAR);
    let expired = home.node("expired", LOCAL, Days { from: -9, until: -2 });
    let early = home.node("early", LOCAL, Days { from: 2, until: 9 });
    let foreign = untrusted.node("foreign", LOCAL, YEAR);
    let foreign = Options {
        files: Files { authorities: good.files.authorities.clone(), ..foreign.files },
        ..foreign
    };
    let revoked = home.node("revoked", LOCAL, YEAR);
    let certificate = fs::read_to_string(home.dir.join("revoked.crt")).unwrap();
    fs::write(home.dir.join("crl.pem"), home.authority.revoke(&certificate, None).unwrap())
        .unwrap();
    let strict = Files { revoked: Some(home.dir.join("crl.pem")), ..good.files.clone() };
    let strict = security(&Options { files: strict, ..good.clone() });
    for (bad, here, there) in [
        (
            &expired,
            "or one of its CAs expired on 2",
            "our certificate has expired or is not valid yet",
        ),
        (
            &early,
            "the certificate is not valid until 2",
            "our certificate has expired or is not valid yet",
        ),
        (&foreign, "is not signed by a trusted CA", "does not trust the CA"),
        (&revoked, "the certificate has been revoked", "our certificate has been revoked"),
    ] {
        let bad = security(bad);
        let (near, far) = meet(&bad, &strict, LOCAL).await;
        let near = near.unwrap_err();
        let far = far.unwrap_err();
        assert!(near.contains(there) && far.contains(here), "dials: {near}\naccepts: {far}");
        let (near, far) = meet(&strict, &bad, LOCAL).await;
        let near = near.unwrap_err();
        let far = far.unwrap_err();
        assert!(near.contains(here) && far.contains(there), "dials: {near}\naccepts: {far}");
    }
    let elsewhere = home.node("elsewhere", "10.0.0.1", YEAR);
    let (near, far) = meet(&strict, &security(&elsewhere), LOCAL).await;
    assert_eq!(near.unwrap_err(), "the certificate is valid for 10.0.0.1, not 127.0.0.1");
    assert!(far.unwrap_err().contains("did not accept our certificate"));
}

#[tokio::test]
async fn client_without_a_certificate_is_rejected_only_if_one_is_required() {
    let home = Home::new("none");
    let node = home.node("node", LOCAL, YEAR);
    let client = Options {
        files: Files { own: None, ..node.files.clone() },
        role: Role::Client { verify: true },
        ..node.clone()
    };
    let (near, far) = meet(&security(&client), &security(&node), LOCAL).await;
    assert!(near.unwrap_err().contains("requires a client certificate"));
    assert_eq!(far.unwrap_err(), "the client did not present a certificate");
    let open = Options { role: Role::Server { client_certificates: false }, ..node };
    let (near, far) = meet(&security(&client), &security(&open), LOCAL).await;
    assert!(near.is_ok() && far.unwrap().peer().is_none());
}

#[tokio::test]
async fn plaintext_request_on_a_tls_port_gets_an_error_in_its_protocol() {
    let home = Home::new("plain");
    let node = security(&home.node("node", LOCAL, YEAR));
    let listener = TcpListener::bind((LOCAL, 0)).await.unwrap();
    for (said, response) in [
        ("GET / HTTP/1.1\r\n\r\n", "Client sent an HTTP request to an HTTPS server"),
        ("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "this port needs TLS"),
    ] {
        let client = async {
            let mut socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            socket.write_all(said.as_bytes()).await.unwrap();
            let mut heard = Vec::new();
            socket.read_to_end(&mut heard).await.unwrap();
            String::from_utf8_lossy(&heard).into_owned()
        };
        let server = async { accept(Some(&node), listener.accept().await.unwrap().0).await };
        let (heard, server) = tokio::join!(client, server);
        assert!(heard.contains(response), "{heard}");
        assert!(server.unwrap_err().to_string().contains("plaintext request on a TLS port"));
    }
}

#[tokio::test]
async fn reload_applies_new_files_and_closes_only_revoked_connections() {
    let home = Home::new("fresh");
    let mut server = home.node("server", LOCAL, YEAR);
    server.files.revoked = Some(home.dir.join("crl.pem"));
    let other = home.node("other", LOCAL, YEAR);
    let revoke = |name: &str, older: Option<&str>| {
        let certificate = fs::read_to_string(home.dir.join(format!("{name}.crt"))).unwrap();
        home.authority.revoke(&certificate, older).unwrap()
    };
    let list = revoke("other", None);
    fs::write(home.dir.join("crl.pem"), &list).unwrap();
    let good = home.node("good", LOCAL, YEAR);
    let bad = home.node("bad", LOCAL, YEAR);
    let server = security(&server);
    tokio::spawn(Arc::clone(&server).keep_fresh());
    let good = meet(&security(&good), &server, LOCAL).await.1.unwrap();
    let bad = meet(&security(&bad), &server, LOCAL).await.1.unwrap();
    assert!(meet(&security(&other), &server, LOCAL).await.1.is_err());
    // A partially written key pair must not delay a revocation.
    fs::write(home.dir.join("server.key"), "half").unwrap();
    fs::write(home.dir.join("crl.pem"), revoke("bad", Some(&list))).unwrap();
    let good = good.peer().unwrap().clone().revoked();
    tokio::select! {
        () = good => panic!("this certificate was not revoked"),
        cut = timeout(LONG, bad.peer().unwrap().clone().revoked()) => cut.unwrap(),
    }
    let met = meet(&security(&other), &server, LOCAL).await;
    assert!(met.0.is_err(), "the new CRL keeps the entries from the old one");
    let renewed = home.authority.issue("renewed", Purpose::Node(&[LOCAL.into()]), YEAR).unwrap();
    home.write("server", &renewed);
    let client = security(&home.options("good", Role::Peer));
    let shown = async || {
        let certificate =
            meet(&client, &server, LOCAL).await.0.unwrap().peer().unwrap().certificate();
        certificate.unwrap().common_name.unwrap()
    };
    timeout(LONG, async { while shown().await != "renewed" {} }).await.unwrap();
}

#[test]
fn certificate_and_key_file_errors_state_the_cause() {
    let home = Home::new("files");
    let good = home.node("good", LOCAL, YEAR);
    let _ = home.node("other", LOCAL, YEAR);
    let own = good.files.own.clone().unwrap();
    let with = |own: KeyPair| Options {
        files: Files { own: Some(own), ..good.files.clone() },
        ..good.clone()
    };
    let fault = |options: Options| Security::new(options).unwrap_err();
    let missing = fault(with(KeyPair { key: home.dir.join("none.key"), ..own.clone() }));
    assert!(matches!(missing, Error::Read { .. }) && missing.to_string().contains("none.key"));
    let swapped = fault(with(KeyPair { key: home.dir.join("other.key"), ..own.clone() }));
    assert!(swapped.to_string().contains("the private key does not match"), "{swapped}");
    let key = own.key.clone();
    let reversed = fault(with(KeyPair { certificate: key.clone(), key }));
    assert!(reversed.to_string().contains("does not contain a PEM certificate"), "{reversed}");
}

/// Sends frames of many sizes, with more data in total than the socket buffer can hold.
#[tokio::test]
async fn nonblocking_writes_deliver_all_bytes_under_backpressure() {
    let home = Home::new("one-way");
    let a = home.node("a", LOCAL, YEAR);
    let b = home.node("b", LOCAL, YEAR);
    let (near, far) = meet(&security(&a), &security(&b), LOCAL).await;
    let (mut receiving, sending) = near.unwrap().one_way();
    let mut far = far.unwrap();
    let sent: Vec<u8> = (0..20_000_000_u32).map(|number| (number / 7) as u8).collect();
    let writing = async {
        let mut left = sent.as_slice();
        let mut blocked = false;
        while !left.is_empty() {
            let (first, second) = left.split_at(left.len() / 2);
            match sending.try_write_vectored(&[IoSlice::new(first), IoSlice::new(second)]) {
                Ok(count) => left = &left[count..],
                Err(why) => {
                    assert_eq!(why.kind(), std::io::ErrorKind::WouldBlock);
                    blocked = true;
                    sending.writable().await.unwrap();
                }
            }
        }
        while sending.try_flush().is_err() {
            sending.writable().await.unwrap();
        }
        blocked
    };
    let mut received = vec![0; sent.len()];
    let (blocked, read) = tokio::join!(writing, far.read_exact(&mut received));
    read.unwrap();
    assert!(blocked && received == sent);
    far.shutdown().await.unwrap();
    assert_eq!(receiving.end().await.kind(), std::io::ErrorKind::UnexpectedEof);
}

/// Regression test: the server used to close the socket immediately, so the client's first request
/// failed
/// with a broken pipe and the alert was never read.
#[tokio::test]
async fn a_rejected_client_can_send_its_request_and_then_read_the_reason() {
    let home = Home::new("reason");
    let server = security(&home.node("server", LOCAL, YEAR));
    let client = security(&home.node("expired", LOCAL, Days { from: -9, until: -2 }));
    let listener = TcpListener::bind((LOCAL, 0)).await.unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    let near = async {
        let mut stream = dial(Some(&client), &url).await.unwrap();
        stream.socket().peek(&mut [0]).await.unwrap();
        for _ in 0..10 {
            stream.write_all(b"request").await.expect("the connection is still open");
        }
        stream.read_u8().await.unwrap_err()
    };
    let far = async { accept(Some(&server), listener.accept().await.unwrap().0).await };
    let (why, accepted) = timeout(LONG, async { tokio::join!(near, far) }).await.unwrap();
    assert!(accepted.is_err());
    assert!(TlsFailure::of(&why).unwrap().to_string().contains("expired"), "{why}");
}

/// A directly trusted certificate does not need a chain, but all other checks still apply.
#[tokio::test]
async fn directly_trusted_certificate_is_checked_for_dates_purpose_and_revocation() {
    let home = Home::new("itself");
    let expired = home.node("expired", LOCAL, Days { from: -9, until: -2 });
    let early = home.node("early", LOCAL, Days { from: 2, until: 9 });
    let good = home.node("good", LOCAL, YEAR);
    let revoked = home.node("revoked", LOCAL, YEAR);
    home.write("client", &home.authority.issue("client", Purpose::Client, YEAR).unwrap());
    let client = home.options("client", Role::Peer);
    let read = |name| fs::read_to_string(home.dir.join(format!("{name}.crt"))).unwrap();
    let trusted = ["expired", "early", "good", "revoked", "client"].map(read).concat();
    fs::write(home.dir.join("ca.crt"), trusted).unwrap();
    let list = home.authority.revoke(&read("revoked"), None).unwrap();
    fs::write(home.dir.join("crl.pem"), list).unwrap();
    let files = Files { revoked: Some(home.dir.join("crl.pem")), ..good.files.clone() };
    let good = security(&Options { files, ..good });
    assert!(meet(&good, &good, LOCAL).await.0.is_ok());
    for (bad, part) in
        [(&expired, "expired on"), (&early, "not valid until"), (&revoked, "has been revoked")]
    {
        let bad = security(bad);
        assert!(meet(&good, &bad, LOCAL).await.0.unwrap_err().contains(part), "{part}");
        assert!(meet(&bad, &good, LOCAL).await.1.unwrap_err().contains(part), "{part}");
    }
    let why = meet(&good, &security(&client), LOCAL).await.0.unwrap_err();
    assert!(why.contains("extended key usage"), "{why}");
}

/// Regression test: if the certificate had expired or its CA had been removed, verification failed
/// before the CRL was checked, and the connection stayed open.
#[tokio::test]
async fn a_revocation_closes_a_connection_whose_chain_no_longer_verifies() {
    let home = Home::new("gone");
    let mut server = home.node("server", LOCAL, YEAR);
    let client = home.node("client", LOCAL, YEAR);
    server.files.revoked = Some(home.dir.join("crl.pem"));
    fs::write(home.dir.join("crl.pem"), home.authority.empty_crl().unwrap()).unwrap();
    let server = security(&server);
    let open = meet(&security(&client), &server, LOCAL).await.1.unwrap();
    fs::write(home.dir.join("ca.crt"), Authority::create("next", YEAR).unwrap().certificate)
        .unwrap();
    let certificate = fs::read_to_string(home.dir.join("client.crt")).unwrap();
    fs::write(home.dir.join("crl.pem"), home.authority.revoke(&certificate, None).unwrap())
        .unwrap();
    tokio::spawn(server.keep_fresh());
    timeout(LONG, open.peer().unwrap().clone().revoked()).await.unwrap();
}

/// Creates an intermediate CA signed by `parent`, and a node that presents a certificate from that
/// CA without the rest of the chain.
fn intermediate(home: &Home, parent: &Issued, name: &str, subject: &str) -> (Issued, Options) {
    let parent_key = rcgen::KeyPair::from_pem(&parent.key).unwrap();
    let issuer = rcgen::Issuer::from_ca_cert_pem(&parent.certificate, parent_key).unwrap();
    let mut params = rcgen::CertificateParams::default();
    let key = rcgen::KeyPair::generate().unwrap();
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    params.distinguished_name.push(rcgen::DnType::CommonName, subject);
    let certificate = params.signed_by(&key, &issuer).unwrap().pem();
    let issued = Issued { certificate, key: key.serialize_pem() };
    let node = Authority::load(&issued).unwrap().issue(name, Purpose::Node(&[LOCAL.into()]), YEAR);
    home.write(name, &node.unwrap());
    (issued, home.options(name, Role::Peer))
}

/// Regression test: every trusted certificate is a root, so a client could bypass revocation by
/// omitting the revoked CA from its chain.
#[tokio::test]
async fn revoking_a_trusted_intermediate_ca_revokes_all_of_its_certificates() {
    let home = Home::new("intermediate");
    let root = Authority::create("root", YEAR).unwrap();
    let (revoked, direct) = intermediate(&home, &root, "direct", "issuing");
    let (below, indirect) = intermediate(&home, &revoked, "indirect", "below");
    let (successor, mut good) = intermediate(&home, &root, "good", "issuing");
    let trusted = [&below, &revoked, &successor, &root].map(|it| it.certificate.as_str());
    fs::write(home.dir.join("ca.crt"), trusted.concat()).unwrap();
    let root = Authority::load(&root).unwrap();
    let list = home.dir.join("crl.pem");
    fs::write(&list, root.empty_crl().unwrap()).unwrap();
    good.files.revoked = Some(list.clone());
    let good = security(&good);
    let open = meet(&security(&direct), &good, LOCAL).await.1.unwrap();
    fs::write(&list, root.revoke(&revoked.certificate, None).unwrap()).unwrap();
    // Dialing reloads the files.
    for bad in [security(&direct), security(&indirect)] {
        assert!(meet(&good, &bad, LOCAL).await.0.unwrap_err().contains("has been revoked"));
        assert!(meet(&bad, &good, LOCAL).await.1.unwrap_err().contains("has been revoked"));
    }
    timeout(LONG, open.peer().unwrap().clone().revoked()).await.unwrap();
    assert!(
        meet(&good, &good, LOCAL).await.1.is_ok(),
        "this CA has the same name but a different key"
    );
}

/// See RFC 5280, 4.2.1.12. The peer port relies on this rule to distinguish node certificates from
/// client certificates.
#[tokio::test]
async fn a_certificate_without_extended_key_usage_is_valid_for_every_purpose() {
    let home = Home::new("no-usage");
    let plain = rcgen::generate_simple_self_signed([LOCAL.to_owned()]).unwrap();
    let plain = Issued { certificate: plain.cert.pem(), key: plain.signing_key.serialize_pem() };
    home.write("plain", &plain);
    fs::write(home.dir.join("ca.crt"), &plain.certificate).unwrap();
    let node = security(&home.options("plain", Role::Peer));
    assert!(meet(&node, &node, LOCAL).await.1.unwrap().peer().unwrap().is_for_servers());
}

/// A trusted certificate is public, so presenting it without its key proves nothing.
#[tokio::test]
async fn directly_trusted_certificate_is_rejected_without_its_private_key() {
    let home = Home::new("stolen");
    let node = home.node("node", LOCAL, YEAR);
    let _ = home.node("thief", LOCAL, YEAR);
    let trusted = CertificateDer::from_pem_file(home.dir.join("node.crt")).unwrap();
    fs::copy(home.dir.join("node.crt"), home.dir.join("ca.crt")).unwrap();
    let node = security(&node);
    let key = PrivateKeyDer::from_pem_file(home.dir.join("thief.key")).unwrap();
    let key = rustls::crypto::aws_lc_rs::sign::any_supported_type(&key).unwrap();
    let shown = Arc::new(SingleCertAndKey::from(CertifiedKey::new(vec![trusted], key)));
    for version in rustls::ALL_VERSIONS {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = rustls::ServerConfig::builder_with_provider(provider);
        let config = config.with_protocol_versions(&[version]).unwrap();
        let config = config.with_no_client_auth().with_cert_resolver(shown.clone());
        let thief = tokio_rustls::TlsAcceptor::from(Arc::new(config));
        let listener = TcpListener::bind((LOCAL, 0)).await.unwrap();
        let url = format!("https://{}", listener.local_addr().unwrap());
        let far = async { thief.accept(listener.accept().await.unwrap().0).await };
        let why = tokio::join!(dial(Some(&node), &url), far).0.unwrap_err().to_string();
        assert!(why.contains("an invalid signature"), "{why}");
    }
}

#[tokio::test]
async fn an_expired_ca_is_not_trusted() {
    let home = Home::new("expired-authority");
    let mut server = home.node("server", LOCAL, YEAR);
    let mut client = home.node("client", LOCAL, YEAR);
    let old = Authority::create("old", Days { from: -9, until: -2 }).unwrap();
    let issued = Authority::load(&old).unwrap().issue("client", Purpose::Client, YEAR).unwrap();
    fs::write(home.dir.join("client.crt"), issued.certificate).unwrap();
    fs::write(home.dir.join("client.key"), issued.key).unwrap();
    fs::write(home.dir.join("old.crt"), old.certificate).unwrap();
    server.files.authorities = Some(home.dir.join("old.crt"));
    client.role = Role::Client { verify: true };
    server.role = Role::Server { client_certificates: true };
    let server = security(&server);
    let rejection = meet(&security(&client), &server, LOCAL).await.1.unwrap_err().to_string();
    assert!(rejection.contains("expired"), "{rejection}");
    assert_eq!(server.authority_expires(), Some(server.authorities()[0].not_after));
}

/// Regression test: a health check with `TLSSkipVerify` used to fail for certificates created by
/// `openssl x509 -req`.
#[tokio::test]
async fn a_client_without_verification_accepts_a_version_1_certificate() {
    let home = Home::new("version-1");
    let _ = home.node("old", LOCAL, YEAR);
    let mut der = CertificateDer::from_pem_file(home.dir.join("old.crt")).unwrap().to_vec();
    let version = der.windows(5).position(|it| it == [0xa0, 3, 2, 1, 2]).unwrap();
    der[version + 4] = 0;
    let key = PrivateKeyDer::from_pem_file(home.dir.join("old.key")).unwrap();
    let key = rustls::crypto::aws_lc_rs::sign::any_supported_type(&key).unwrap();
    let shown = Arc::new(SingleCertAndKey::from(CertifiedKey::new(vec![der.into()], key)));
    for version in rustls::ALL_VERSIONS {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = rustls::ServerConfig::builder_with_provider(provider);
        let config = config.with_protocol_versions(&[version]).unwrap();
        let config = config.with_no_client_auth().with_cert_resolver(shown.clone());
        let server = tokio_rustls::TlsAcceptor::from(Arc::new(config));
        let listener = TcpListener::bind((LOCAL, 0)).await.unwrap();
        let url = format!("https://{}", listener.local_addr().unwrap());
        for verify in [true, false] {
            let client = security(&home.options("old", Role::Client { verify }));
            let far = async { server.accept(listener.accept().await.unwrap().0).await };
            let rejection = tokio::join!(dial(Some(&client), &url), far).0.err();
            assert_eq!(
                rejection.map(|it| it.to_string().contains("version 1")),
                verify.then_some(true)
            );
        }
    }
}

#[tokio::test]
async fn an_unverified_certificate_does_not_provide_an_identity() {
    let home = Home::new("unverified-identity");
    let _ = home.node("node", LOCAL, YEAR);
    let server = security(&home.options("node", Role::UnverifiedPeer));
    for role in [Role::UnverifiedPeer, Role::Client { verify: false }] {
        let client = security(&home.options("node", role));
        let (near, far) = meet(&client, &server, LOCAL).await;
        assert!(near.unwrap().peer().is_none());
        assert!(far.unwrap().peer().is_none());
        assert!(tls::rehearse(&client, &server, LOCAL).unwrap().server.is_none());
    }
}
