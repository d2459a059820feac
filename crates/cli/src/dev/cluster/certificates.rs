//! Creates the certificates, master key and root password for a secure dev cluster, and renews
//! certificates that are about to expire.

use super::node::CLIENT;
use crate::failure::Failure;
use crate::offline::certs::{CertStore, DAYS};
use crate::os::key_file;
use std::path::Path;
use std::{fs, io};

/// Name of the file that holds the root user's password.
pub(crate) const PASSWORD: &str = "root.password";

/// Name of the file that holds the master key for encryption at rest.
const MASTER_KEY: &str = "encryption.master.key";

/// Certificates that expire within this many days are renewed.
const DAYS_LEFT_MIN: i64 = 7;

/// Ensures that the CA, client and node certificates exist.
pub(crate) fn prepare(store: &CertStore, node: &str) -> Result<(), Failure> {
    let all = if store.dir.exists() { store.all()? } else { Vec::new() };
    let lasts =
        |name: &str| all.iter().any(|(known, it)| known == name && it.days_left() >= DAYS_LEFT_MIN);
    if !lasts("ca") {
        store.init("trimaran dev", DAYS, true)?;
    }
    if !lasts(CLIENT) {
        store.client(CLIENT, DAYS, true)?;
    }
    if !lasts(node) {
        // A dev cluster only needs the loopback addresses, which every certificate includes.
        store.node(node, Vec::new(), DAYS, true)?;
    }
    let master_key = store.dir.join(MASTER_KEY);
    if !master_key.exists() {
        key_file::replace(&master_key, &encryption::generate())?;
    }
    let password = store.dir.join(PASSWORD);
    if password.exists() { Ok(()) } else { key_file::replace(&password, &random_password()?) }
}

/// Deletes the certificates, keys and password, and then the directory if it is empty.
pub(crate) fn delete(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let is_issued = path
            .extension()
            .is_some_and(|it| ["crt", "key", "replaced"].iter().any(|known| it == *known));
        if is_issued || path.ends_with("crl.pem") || path.ends_with(PASSWORD) {
            fs::remove_file(path)?;
        }
    }
    let _ = fs::remove_dir(dir);
    Ok(())
}

fn random_password() -> Result<String, Failure> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes)
        .map_err(|why| Failure::error(format!("cannot generate a password: {why}")))?;
    Ok(data_encoding::HEXLOWER.encode(&bytes) + "\n")
}

/// Returns the server flags that point to these files.
pub(crate) fn flags(dir: &Path, node: &str) -> [(&'static str, String); 9] {
    let file = |name: String| dir.join(name).display().to_string();
    let certificate = file(format!("{node}.crt"));
    let key = file(format!("{node}.key"));
    let authority = file("ca.crt".into());
    [
        ("cert-file", certificate.clone()),
        ("key-file", key.clone()),
        ("trusted-ca-file", authority.clone()),
        ("client-cert-auth", "true".into()),
        ("peer-cert-file", certificate),
        ("peer-key-file", key),
        ("peer-trusted-ca-file", authority),
        ("root-password-file", file(PASSWORD.into())),
        ("encryption-key-file", file(MASTER_KEY.into())),
    ]
}
