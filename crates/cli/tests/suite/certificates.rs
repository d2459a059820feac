//! What a certificate gives and what it does not, with certificates and revocation lists that OpenSSL has made.

use crate::harness::http::page;
use crate::harness::{Cluster, Output, Running, command, directory, output, run, text, wait_until};
use crate::tls::{certs, free, logged, server, showing};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Runs `openssl WORDS` in a directory.
pub(crate) fn openssl(dir: &Path, words: &str) {
    fs::create_dir_all(dir).expect("a directory");
    let ran = Command::new("openssl").current_dir(dir).args(words.split(' ')).output();
    Output::from(ran.expect("openssl is installed")).ok();
}

/// Makes `NAME.crt` and `NAME.key`; self-signed unless `more` names a CA.
pub(crate) fn request(dir: &Path, name: &str, more: &str) {
    let files = format!("-keyout {name}.key -out {name}.crt");
    openssl(dir, &format!("req -x509 -newkey rsa:2048 -nodes -subj /CN={name} {files} {more}"));
}

/// A CA with a certificate for the node n1 and for these clients.
pub(crate) fn authority(name: &str, clients: &[&str]) -> PathBuf {
    let dir = directory(name);
    certs(&dir, &["init"]).ok();
    certs(&dir, &["node", "n1", "127.0.0.1"]).ok();
    clients.iter().for_each(|name| drop(certs(&dir, &["client", name]).ok()));
    dir
}

pub(crate) fn files(dir: &Path, flags: &[(&str, &str)]) -> Vec<String> {
    flags.iter().map(|(flag, name)| format!("--{flag}={}", text(&dir.join(name)))).collect()
}

pub(crate) const N1: [(&str, &str); 3] =
    [("cert-file", "n1.crt"), ("key-file", "n1.key"), ("trusted-ca-file", "ca.crt")];

/// A node that serves, and its URL.
pub(crate) fn serving(name: &str, flags: &[String]) -> (Running, String, PathBuf) {
    let [address, _] = free();
    let (running, log) = server(name, &address, flags);
    logged(&log, "ready to serve client requests");
    (running, format!("https://{address}"), log)
}

pub(crate) fn call(dir: &Path, name: &str, at: &str, words: &[&str]) -> Output {
    let patient = ["--endpoints", at, "--dial-timeout=60s", "--command-timeout=60s"];
    output(showing(command(), dir, name), &[&patient, words].concat())
}

#[test]
fn a_common_name_is_a_user_only_with_client_cert_auth() {
    let dir = authority("cn-user", &["root"]);
    fs::write(dir.join("password"), "secret").expect("room for a file");
    for is_on in [false, true] {
        let mut flags = files(&dir, &[&N1[..], &[("root-password-file", "password")]].concat());
        flags.extend([format!("--client-cert-auth={is_on}"), "--bcrypt-cost=4".into()]);
        let (_server, at, _) = serving("cn-user-data", &flags);
        call(&dir, "root", &at, &["--user", "root:secret", "put", "k", "v"]).ok();
        let got = call(&dir, "root", &at, &["get", "k"]);
        assert_eq!(got.code == Some(0), is_on, "{got:?}");
        assert_eq!(got.err.contains("user name is empty"), !is_on, "{got:?}");
    }
}

#[test]
#[ignore = "needs openssl"]
fn peer_port_rejects_a_client_only_certificate_with_a_matching_host() {
    let dir = authority("client-only", &[]);
    let extensions = "-addext basicConstraints=CA:FALSE -addext extendedKeyUsage=clientAuth";
    let signed = "-CA ca.crt -CAkey ca.key -addext subjectAltName=IP:127.0.0.1";
    request(&dir, "app", &format!("{signed} {extensions}"));
    let [client1, peer1] = free();
    let [client2, peer2] = free();
    let start = |name: &str, client: &str, peer: &str| {
        let certificate = format!("{name}.crt");
        let key = format!("{name}.key");
        let own = [("peer-cert-file", &*certificate), ("peer-key-file", &*key)];
        let mut flags =
            files(&dir, &[&N1[..], &own, &[("peer-trusted-ca-file", "ca.crt")]].concat());
        flags.push(format!("--name={name}"));
        flags.push(format!("--listen-peer-urls=https://{peer}"));
        flags.push(format!("--initial-cluster=n1=https://{peer1},app=https://{peer2}"));
        server(&format!("client-only-{name}"), client, &flags)
    };
    let (_n1, log) = start("n1", &client1, &peer1);
    let _app = start("app", &client2, &peer2);
    logged(&log, "client-only certificate");
}

/// The peers' CA is an intermediate of `ca.crt`, and no certificate file has the chain.
#[test]
#[ignore = "needs openssl"]
fn peer_client_certificate_is_accepted_only_if_its_ca_signs_no_clients() {
    let dir = authority("own-ca", &[]);
    request(&dir, "other", "-days 1");
    request(&dir, "sub", "-CA ca.crt -CAkey ca.key");
    let signed = "-CA sub.crt -CAkey sub.key -addext basicConstraints=CA:FALSE -addext";
    request(&dir, "listens", &format!("{signed} subjectAltName=IP:127.0.0.1"));
    request(&dir, "dials", &format!("{signed} extendedKeyUsage=clientAuth"));
    for (clients, expected) in
        [("other.crt", "ready to serve"), ("ca.crt", "client-only certificate")]
    {
        let [client1, peer1] = free();
        let [client2, peer2] = free();
        let start = |name: &str, client: &str, peer: &str| {
            let peers = [
                ("trusted-ca-file", clients),
                ("peer-trusted-ca-file", "sub.crt"),
                ("peer-cert-file", "listens.crt"),
                ("peer-key-file", "listens.key"),
                ("peer-client-cert-file", "dials.crt"),
                ("peer-client-key-file", "dials.key"),
            ];
            let mut flags = files(&dir, &[&N1[..], &peers].concat());
            flags.extend([format!("--name={name}"), format!("--listen-peer-urls=https://{peer}")]);
            flags.push(format!("--initial-cluster=a=https://{peer1},b=https://{peer2}"));
            server(&format!("own-ca-{name}"), client, &flags)
        };
        let (_a, log) = start("a", &client1, &peer1);
        let _b = start("b", &client2, &peer2);
        logged(&log, expected);
    }
}

#[test]
#[ignore = "needs openssl"]
fn every_revocation_list_in_a_pem_file_is_enforced() {
    let dir = authority("two-lists", &["first", "second", "good"]);
    let empty = fs::read(dir.join("crl.pem")).expect("a list");
    certs(&dir, &["revoke", "first"]).ok();
    // Without a `crlnumber`, OpenSSL writes a list of version 1.
    let config =
        "[ca]\ndefault_ca=own\n[own]\ndatabase=index\ndefault_md=sha256\ndefault_crl_days=1\n";
    fs::write(dir.join("config"), config).expect("room for a file");
    fs::write(dir.join("index"), "").expect("room for a file");
    for words in ["-revoke second.crt", "-gencrl -out second.pem"] {
        openssl(&dir, &format!("ca -config config -cert ca.crt -keyfile ca.key {words}"));
    }
    let [first, second] =
        ["crl.pem", "second.pem"].map(|it| fs::read(dir.join(it)).expect("a list"));
    let flags = files(&dir, &[&N1[..], &[("client-crl-file", "all.pem")]].concat());
    for (lists, revoked) in [([&empty, &first], "first"), ([&first, &second], "second")] {
        fs::write(dir.join("all.pem"), lists.map(Vec::as_slice).concat()).expect("room for a file");
        let (_server, at, _) = serving("two-lists-data", &flags);
        call(&dir, "good", &at, &["get", "k"]).ok();
        let got = call(&dir, revoked, &at, &["get", "k"]);
        assert!(got.err.contains("our certificate has been revoked"), "{revoked}: {got:?}");
    }
}

#[test]
#[ignore = "long"]
fn all_clients_are_rejected_while_the_revocation_list_is_unreadable() {
    let dir = authority("broken-list", &["good", "bad"]);
    let mut flags = files(&dir, &[&N1[..], &[("client-crl-file", "served.pem")]].concat());
    let [probes, _] = free();
    flags.push(format!("--listen-metrics-urls=http://{probes}"));
    fs::copy(dir.join("crl.pem"), dir.join("served.pem")).expect("a copy");
    let (_server, at, log) = serving("broken-list-data", &flags);
    call(&dir, "bad", &at, &["put", "k", "before"]).ok();
    let mut watch = showing(command(), &dir, "bad");
    watch.args(["--endpoints", &at, "watch", "k", "--rev", "1"]);
    let mut watch = Running::start(watch);
    watch.until("before");
    certs(&dir, &["revoke", "bad"]).ok();
    let list = fs::read_to_string(dir.join("crl.pem")).expect("a list");
    fs::write(dir.join("served.pem"), list.split_at(list.len() / 2).0).expect("room for a file");
    let is_denied =
        |name, words| call(&dir, name, &at, words).err.contains("cannot load its revocation list");
    wait_until("the revoked client is refused", || is_denied("bad", &["get", "k"]));
    logged(&log, "closing client connection");
    assert!(is_denied("good", &["doctor"]));
    assert!(page(&probes, "/readyz").contains("revocation_list failed"));
    assert!(page(&probes, "/health").contains("REVOCATION_LIST"));
    // A broken file of CAs holds back no list.
    fs::rename(dir.join("ca.crt"), dir.join("ca.away")).expect("a file");
    fs::write(dir.join("served.pem"), list).expect("room for a file");
    let away = dir.join("ca.away");
    let get = |name| call(&dir, name, &at, &["--cacert", text(&away), "get", "k"]);
    wait_until("the others are served again", || get("good").code == Some(0));
    assert!(get("bad").err.contains("our certificate has been revoked"));
    let doctor = call(&dir, "good", &at, &["--cacert", text(&away), "doctor"]);
    assert!(doctor.out.contains("cannot load its trusted CAs for clients"), "{doctor:?}");
}

#[test]
#[ignore = "long"]
fn doctor_reports_a_revocation_list_for_peers_that_cannot_be_loaded() {
    // The cluster's CA does not exist yet, and its own list must stay intact for the clients.
    let other = authority("peer-list-other", &[]);
    let list = other.join("link.pem");
    std::os::unix::fs::symlink("../peer-list/certs/crl.pem", &list).unwrap();
    let flag = format!("peer-crl-file={}", text(&list));
    let cluster = Cluster::up_with("peer-list", 3, &["--secure", "--with", &flag]);
    let dir = cluster.dir.join("certs");
    let at = format!("https://{}", cluster.leader().endpoint);
    // Loading the list of another CA would undo every revocation.
    fs::rename(other.join("crl.pem"), &list).unwrap();
    logged(&cluster.dir.join("n1.log"), "failed to reload a TLS file");
    let doctor = call(&dir, "root", &at, &["doctor"]);
    assert!(doctor.out.contains("n1 cannot load its revocation list for peers"), "{doctor:?}");
    assert_eq!(doctor.code, Some(5));
    logged(&cluster.dir.join("n1.log"), "rejecting all certificates");
    call(&dir, "root", &at, &["put", "replication", "goes on"]).ok();
}

/// It was refused with `Other(OtherError(CaUsedAsEndEntity))`.
#[test]
#[ignore = "needs openssl"]
fn a_self_signed_certificate_that_is_trusted_as_itself_is_accepted_for_its_hosts() {
    let dir = directory("self-signed");
    for name in ["ca", "other"] {
        request(&dir, name, "-addext subjectAltName=IP:127.0.0.1");
    }
    let own = [("cert-file", "ca.crt"), ("key-file", "ca.key"), ("trusted-ca-file", "ca.crt")];
    let (_server, at, log) = serving("self-signed-data", &files(&dir, &own));
    assert_eq!(call(&dir, "ca", &at, &["put", "k", "v"]).ok(), "OK\n");
    let elsewhere = call(&dir, "ca", &at.replace("127.0.0.1", "localhost"), &["get", "k"]);
    assert!(elsewhere.err.contains("is valid for 127.0.0.1, not localhost"), "{elsewhere:?}");
    assert_ne!(call(&dir, "other", &at, &["get", "k"]).code, Some(0));
    logged(&log, "is not directly trusted; add it to the trusted CA file");
    let other = run(&["--endpoints", &at, "--cacert", text(&dir.join("other.crt")), "get", "k"]);
    assert!(other.err.contains("basicConstraints=CA:FALSE"), "{other:?}");
}

#[test]
#[ignore = "needs openssl"]
fn unusable_certificate_or_key_error_suggests_an_openssl_fix() {
    let dir = directory("refused-files");
    request(&dir, "nameless", "-days 1");
    request(&dir, "short", "-newkey rsa:1024");
    openssl(&dir, "pkey -in nameless.key -aes128 -passout pass:secret -out encrypted.key");
    let flags = |name: &str, key: &str| {
        files(&dir, &[("cert-file", &format!("{name}.crt")), ("key-file", &format!("{key}.key"))])
    };
    for (name, key, mend) in
        [("short", "short", "`openssl genpkey"), ("nameless", "encrypted", "`openssl pkey -in")]
    {
        let mut program = command();
        program.args(["server", "--listen-client-urls=https://127.0.0.1:0"]).args(flags(name, key));
        let refused = output(program, &["--data-dir", text(&dir.join("data"))]);
        assert!(refused.err.contains(mend), "{refused:?}");
    }
    let (_server, at, _) = serving("refused-files-data", &flags("nameless", "nameless"));
    let got = run(&["--endpoints", &at, "--cacert", text(&dir.join("nameless.crt")), "get", "k"]);
    assert!(got.err.contains("-addext subjectAltName=IP:127.0.0.1"), "{got:?}");
}

/// Each of these has undone revocations: commands at the same time, the list of a former CA in the file, and a missing file.
#[test]
fn no_revocation_is_lost() {
    let names = ["a", "b", "c", "d", "e", "f"];
    let old = authority("revocations-old", &["thief"]);
    let new = authority("revocations-new", &names);
    certs(&old, &["revoke", "thief"]).ok();
    let read = |dir: &Path| fs::read_to_string(dir.join("crl.pem")).expect("a list");
    fs::write(new.join("crl.pem"), read(&new) + &read(&old)).expect("room for a file");
    std::thread::scope(|scope| {
        for name in names {
            let new = &new;
            scope.spawn(move || certs(new, &["revoke", name]).ok());
        }
    });
    assert_eq!(certs(&new, &["list"]).ok().matches("revoked").count(), names.len());
    assert!(read(&new).contains(&read(&old)));
    fs::copy(old.join("n1.crt"), new.join("foreign.crt")).expect("a copy");
    assert!(certs(&new, &["revoke", "foreign"]).err.contains("not issued by this CA"));
    fs::remove_file(new.join("crl.pem")).expect("a file");
    assert!(certs(&new, &["revoke", "n1"]).err.contains("would undo all earlier revocations"));
}

/// The CA at the end of a chain was revoked too, and with it every node.
#[test]
#[ignore = "needs openssl"]
fn revoking_a_chain_revokes_neither_its_ca_nor_a_number_of_another_ca() {
    let read = |dir: &Path, name: &str| fs::read_to_string(dir.join(name)).expect("a file");
    let dir = authority("revoke-chain", &["app"]);
    let other = authority("revoke-chain-other", &[]);
    let entries = || {
        openssl(&dir, "crl -in crl.pem -text -noout -out crl.txt");
        read(&dir, "crl.txt").matches("Serial Number").count()
    };
    let chain = read(&dir, "app.crt") + &read(&dir, "ca.crt") + &read(&other, "ca.crt");
    fs::write(dir.join("app.crt"), chain).expect("room for a file");
    certs(&dir, &["revoke", "app"]).ok();
    assert_eq!(entries(), 1);
    fs::copy(other.join("n1.crt"), dir.join("foreign.crt")).expect("a copy");
    assert!(certs(&dir, &["revoke", "foreign"]).err.contains("not issued by this CA"));
    fs::copy(dir.join("ca.crt"), dir.join("copy.crt")).expect("a copy");
    assert!(certs(&dir, &["revoke", "copy"]).err.contains("not issued by this CA"));
    assert_eq!(entries(), 1);

    // Without a final newline, the replaced certificate hid the current one.
    fs::write(dir.join("n1.crt"), read(&dir, "n1.crt").trim_end()).expect("room for a file");
    certs(&dir, &["node", "n1", "127.0.0.1", "--yes"]).ok();
    certs(&dir, &["revoke", "n1"]).ok();
    assert_eq!(entries(), 3);

    fs::write(dir.join("app.crt"), "").expect("room for a file");
    assert!(certs(&dir, &["revoke", "app"]).err.contains("there is no certificate"));
    certs(&dir, &["client", "app", "--yes"]).ok();
}

/// A node that still trusted the replaced CA loaded the new, empty list, and accepted revoked clients again.
#[test]
fn replacing_the_ca_keeps_its_revocations() {
    let dir = authority("replaced-ca", &["app"]);
    certs(&dir, &["revoke", "app"]).ok();
    certs(&dir, &["init", "--yes"]).ok();
    assert_eq!(certs(&dir, &["list"]).ok().matches("revoked").count(), 1);
}

#[test]
fn a_former_ca_in_the_file_does_not_shorten_new_certificates() {
    let old = directory("former-ca-old");
    certs(&old, &["init", "--days=3"]).ok();
    let new = authority("former-ca-new", &[]);
    let read = |path: PathBuf| fs::read_to_string(path).expect("a certificate");
    fs::write(new.join("ca.crt"), read(new.join("ca.crt")) + &read(old.join("ca.crt"))).unwrap();
    certs(&new, &["client", "app"]).ok();
    assert!(
        ::tls::Certificate::read_pem(read(new.join("app.crt")).as_bytes())[0].days_left() > 300
    );
}
