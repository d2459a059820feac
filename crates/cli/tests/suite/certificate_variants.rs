//! Certificates as other tools make them: those that work with etcd work here, or `doctor` says why not before the move.

use crate::as_etcd::words;
use crate::certificates::openssl;
use crate::harness::{Output, command, directory, output};
use std::fs;
use std::path::{Path, PathBuf};

const EC: &str = "ec -pkeyopt ec_paramgen_curve:P-256";
const LEAF: &str = "-addext basicConstraints=CA:FALSE";
const HOST: &str = "-addext subjectAltName=IP:127.0.0.1";

/// The kinds of key and the extensions of a root, an intermediate CA and a node.
#[derive(Clone, Copy)]
struct Chain<'a> {
    root_key: &'a str,
    root: &'a str,
    sub: &'a str,
    key: &'a str,
    node: &'a str,
}

const USUAL: Chain<'static> = Chain { root_key: EC, root: "", sub: "", key: EC, node: "" };

impl Chain<'_> {
    /// Writes `ca.crt`, and `node.crt` with its intermediate CA.
    fn issue(self, name: &str) -> PathBuf {
        let dir = directory(name);
        let Self { root_key, root, sub, key, node } = self;
        let leaf = if node.contains("basicConstraints") { "" } else { LEAF };
        let host = if node.contains("subjectAltName") { "" } else { HOST };
        for (name, key, more) in [
            ("ca", root_key, root.to_owned()),
            ("sub", EC, format!("-CA ca.crt -CAkey ca.key {sub}")),
            ("node", key, format!("-CA sub.crt -CAkey sub.key {leaf} {host} {node}")),
        ] {
            let files = format!("-keyout {name}.key -out {name}.crt");
            let line = format!("req -x509 -newkey {key} -nodes -subj /CN={name} {files} {more}");
            openssl(&dir, &words(&line).join(" "));
        }
        let sub = fs::read_to_string(dir.join("sub.crt")).expect("a certificate");
        edit(&dir.join("node.crt"), |own| own + &sub);
        dir
    }
}

fn edit(path: &Path, change: impl FnOnce(String) -> String) {
    fs::write(path, change(fs::read_to_string(path).expect("a file"))).expect("room for it");
}

/// `doctor` with the certificate as that of a peer at `host`.
fn doctor(dir: &Path, host: &str, client: &str, more: &str) -> Output {
    let mut program = command();
    program.current_dir(dir);
    let line = format!(
        "doctor {client} -- etcd --listen-peer-urls https://127.0.0.1:1 --initial-advertise-peer-urls https://{host}:1 \
         --peer-cert-file node.crt --peer-key-file node.key --peer-trusted-ca-file ca.crt {more}"
    );
    output(program, &words(&line))
}

fn assert_refused(found: &Output, parts: &[&str]) {
    assert_eq!(found.code, Some(5), "{parts:?}: {found:?}");
    assert!(parts.iter().all(|part| found.out.contains(part)), "{parts:?}: {found:?}");
}

#[test]
#[ignore = "needs openssl"]
fn usual_variants_of_certificates_and_keys_are_accepted() {
    let any = "-addext extendedKeyUsage=anyExtendedKeyUsage";
    for chain in [
        Chain { root: any, sub: any, node: any, ..USUAL },
        Chain { root_key: "ed25519", key: "ec -pkeyopt ec_paramgen_curve:P-521", ..USUAL },
        Chain { sub: "-addext nameConstraints=permitted;IP:127.0.0.0/255.0.0.0", ..USUAL },
    ] {
        let dir = chain.issue("variants-accepted");
        edit(&dir.join("node.key"), |key| key.replace("PRIVATE KEY", "EC PRIVATE KEY"));
        edit(&dir.join("ca.crt"), |ca| format!("\u{feff}{}", ca.replace('\n', "\r\n")));
        assert_eq!(doctor(&dir, "127.0.0.1", "", "").ok(), "4 checks, no problems found\n");
        assert!(!dir.join("default.trimaran").exists(), "it only looked");
    }
}

#[test]
#[ignore = "needs openssl"]
fn doctor_names_the_refused_property_and_how_to_reissue() {
    let policy = "-addext certificatePolicies=critical,1.2.3";
    let for_servers = "-addext extendedKeyUsage=serverAuth";
    let uri = Chain {
        sub: "-addext nameConstraints=permitted;URI:corp",
        node: "-addext subjectAltName=IP:127.0.0.1,URI:spiffe://corp/a",
        ..USUAL
    };
    for (chain, problem, remedy) in [
        (Chain { node: for_servers, ..USUAL }, "extended key usage", "serverAuth,clientAuth"),
        (Chain { root: for_servers, ..USUAL }, "or one of its CAs", "serverAuth,clientAuth"),
        (
            Chain { node: "-addext basicConstraints=CA:TRUE", ..USUAL },
            "is a CA certificate",
            "CA:FALSE",
        ),
        (Chain { node: policy, ..USUAL }, "certificatePolicies in \"CN=node\"", "as `critical`"),
        (Chain { sub: policy, ..USUAL }, "certificatePolicies in \"CN=sub\"", "as `critical`"),
        (Chain { root_key: "rsa:1024", ..USUAL }, "1024-bit RSA key in \"CN=ca\"", "rsa:3072"),
        (Chain { key: "rsa:1024", ..USUAL }, "unsupported key type", "openssl genpkey"),
        (Chain { node: "-sha1", ..USUAL }, "such as SHA-1", "-sha256"),
        (Chain { node: "-addext subjectAltName=DNS:127.0.0.1", ..USUAL }, "as a DNS name", "=IP:"),
        (uri, "name constraint for URIs in \"CN=sub\"", "without the constraint"),
    ] {
        let found = doctor(&chain.issue("variants-refused"), "127.0.0.1", "", "");
        assert_refused(&found, &[" node.", problem, remedy]);
    }
    let dir =
        Chain { node: "-addext subjectAltName=DNS:*.etcd", ..USUAL }.issue("variants-refused");
    assert_refused(&doctor(&dir, "a.etcd", "", ""), &["two labels", "DNS:a.etcd"]);
}

#[test]
fn doctor_tries_the_flags_the_peer_rules_and_a_client_of_a_start_line() {
    let dir = crate::certificates::authority("variants-line", &["app"]);
    crate::tls::certs(&dir, &["node", "node", "127.0.0.1"]).ok();
    let serves = "--listen-client-urls https://127.0.0.1:2 --cert-file n1.crt --key-file n1.key --trusted-ca-file ca.crt";
    let check =
        |client: &str, more: &str| doctor(&dir, "127.0.0.1", client, &format!("{serves} {more}"));
    let app = "--cacert ca.crt --cert app.crt --key app.key";
    assert_eq!(check(app, "").ok(), "4 checks, no problems found\n");
    assert!(check("", "").ok().contains("not enough data for: client-tls"));
    assert_refused(&check("--cacert ca.crt", ""), &["did not present a certificate"]);
    let open =
        "--wal-dir /w --listen-client-http-urls http://0.0.0.0:3 --peer-cert-allowed-cn other";
    let parts = ["--wal-dir is not supported", "from other machines", "not an allowed peer name"];
    assert_refused(&check(app, open), &parts);
    let dials = "--peer-client-cert-file app.crt --peer-client-key-file app.key";
    assert_refused(&check(app, dials), &["app.crt: ", "client-only certificate"]);
}

/// The holder of a client certificate in the trusted file could sign one for `root`.
#[test]
#[ignore = "needs openssl"]
fn a_trusted_certificate_signs_others_only_if_it_is_a_ca() {
    for (root, problem) in [
        (LEAF, "that is not a CA"),
        ("-addext keyUsage=digitalSignature", "that is not a CA"),
        ("-addext basicConstraints=CA:TRUE,pathlen:0", "path length constraint"),
    ] {
        let dir = Chain { root, ..USUAL }.issue("variants-no-authority");
        assert_refused(&doctor(&dir, "127.0.0.1", "", ""), &[" node.", problem]);
    }
}
