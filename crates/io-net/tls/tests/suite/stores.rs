//! Tests key stores and trust stores created by `keytool` and OpenSSL.

#![allow(clippy::unwrap_used, reason = "in a test a panic is the message")]

use std::fs;
use std::path::{Path, PathBuf};
use tls::{Files, KeyPair, Options, Password, Passwords, Role, Security, rehearse};
use tokio::net::{TcpListener, TcpStream};

const PASSWORD: &str = "changeit";

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../tests/golden/pkcs12").join(name)
}

fn options(keys: &str, trusted: &str, password: &str) -> Options {
    let password = Some(Password::Text(password.into()));
    let files = Files {
        own: Some(KeyPair { certificate: fixture(keys), key: fixture(keys) }),
        authorities: Some(fixture(trusted)),
        revoked: None,
        passwords: Passwords { own: password.clone(), authorities: password },
    };
    Options { files, role: Role::Peer, ..Options::default() }
}

#[test]
fn stores_with_old_and_new_ciphers_serve_both_sides_of_a_handshake() {
    for options in [
        options("keytool-pkcs12.jks", "keytool-trust.p12", PASSWORD),
        options("keytool-legacy.p12", "ca.crt", PASSWORD),
        options("openssl-aes128.p12", "openssl-trust.p12", PASSWORD),
        options("openssl-legacy.p12", "ca.crt", PASSWORD),
        options("openssl-no-password.p12", "ca.crt", ""),
    ] {
        let security = Security::new(options).unwrap();
        rehearse(&security, &security, "localhost").unwrap();
        assert_eq!(security.authorities().len(), 1);
    }
}

#[test]
fn an_unusable_store_is_rejected_with_a_hint() {
    for [keys, trusted, password, hint] in [
        ["real.jks", "ca.crt", PASSWORD, "JKS format is not supported; convert it with `keytool"],
        ["openssl-legacy.p12", "real.jks", PASSWORD, "-deststoretype PKCS12"],
        ["openssl-legacy.p12", "ca.crt", "guess", "password is wrong"],
        ["openssl-trust.p12", "ca.crt", PASSWORD, "no private key"],
        ["two-keys.p12", "ca.crt", PASSWORD, "-srcalias"],
        // Certificates in a private key's chain are not trusted.
        ["openssl-legacy.p12", "openssl-legacy.p12", PASSWORD, "-importcert"],
    ] {
        let error = Security::new(options(keys, trusted, password)).unwrap_err().to_string();
        assert!(error.contains(hint) && !error.contains(password), "{error}");
    }
}

/// Triggers a reload. Dialing reloads the files before it detects that the host is invalid.
async fn reloads(security: &Security) -> bool {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    assert!(tls::secure(security, socket, "", None).await.is_err());
    security.reload_failures().iter().all(|it| !it.1)
}

#[tokio::test]
async fn a_store_is_reloaded_once_its_password_file_matches() {
    let store = Path::new(env!("CARGO_TARGET_TMPDIR")).join("reloaded.p12");
    let password = store.with_extension("password");
    fs::copy(fixture("openssl-legacy.p12"), &store).unwrap();
    fs::write(&password, format!("{PASSWORD}\n")).unwrap();
    let mut options = options(store.to_str().unwrap(), "ca.crt", "");
    options.files.passwords.own = Some(Password::File(password.clone()));
    let security = Security::new(options).unwrap();
    fs::copy(fixture("openssl-no-password.p12"), &store).unwrap();
    assert!(!reloads(&security).await);
    rehearse(&security, &security, "localhost").unwrap();
    fs::write(&password, "").unwrap();
    assert!(reloads(&security).await);
}
