//! Implements `certs`, which manages a certificate authority (CA) and its certificates in one
//! directory.

pub(crate) mod args;
mod store;

use crate::failure::Failure;
use crate::help;
use crate::output::write;
use args::{CertsArgs, CertsCommand};
use std::ffi::OsString;
use std::time::{SystemTime, UNIX_EPOCH};
pub(crate) use store::CertStore;

/// Default validity periods, in days, for a CA and for the certificates that it signs.
const AUTHORITY_DAYS: u16 = 3650;
pub(crate) const DAYS: u16 = 365;

pub(crate) fn run(words: &[OsString]) -> Result<(), Failure> {
    let args = help::parse::<CertsArgs>(words)?;
    let store = CertStore { dir: args.dir };
    let text = match args.command {
        CertsCommand::Init { name, making } => {
            let name = name.unwrap_or_else(new_name);
            store.init(&name, making.days.unwrap_or(AUTHORITY_DAYS), making.yes)?;
            let dir = store.dir.display();
            format!(
                "{dir}/ca.crt: the CA certificate. Copy it to every member and \
                 client\n{dir}/ca.key: the CA private key. Keep it secret\n{dir}/crl.pem: the \
                 revocation list. Copy it to every member\n"
            )
        }
        CertsCommand::Node { name, hosts, making } => {
            store.node(&name, hosts, making.days.unwrap_or(DAYS), making.yes)?;
            made(&store, &name)
        }
        CertsCommand::Client { name, making } => {
            store.client(&name, making.days.unwrap_or(DAYS), making.yes)?;
            made(&store, &name)
        }
        CertsCommand::List => table(&store)?,
        CertsCommand::Revoke { name, replaced } => {
            let list = store.revoke(&name, replaced)?;
            let which = if replaced { "the replaced certificates of " } else { "" };
            format!("revoked {which}{name}: copy {} to every member\n", list.display())
        }
    };
    write(text)
}

/// Generates a unique CA name. Names must be unique because a revocation list identifies its CA by
/// name.
pub(crate) fn new_name() -> String {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    format!("trimaran authority {:x}", since.as_millis())
}

fn made(store: &CertStore, name: &str) -> String {
    let dir = store.dir.display();
    format!("{dir}/{name}.crt\n{dir}/{name}.key\n")
}

fn table(store: &CertStore) -> Result<String, Failure> {
    let all = store.all()?;
    let width = all.iter().map(|(name, _)| name.len()).max().unwrap_or_default().max(4);
    let mut text = format!("{:<width$}  DAYS LEFT  FOR\n", "NAME");
    for (name, certificate) in &all {
        let purpose = match (certificate.is_authority, certificate.hosts.as_slice()) {
            (true, _) => "the CA".to_owned(),
            (false, []) => "a client".to_owned(),
            (false, hosts) => format!("a member at {}", hosts.join(", ")),
        };
        let left = if store.is_revoked(name) {
            "revoked".into()
        } else {
            certificate.days_left().to_string()
        };
        text.push_str(&format!("{name:<width$}  {left:<9}  {purpose}\n"));
    }
    Ok(text)
}
