//! `--auto-tls`: creates a certificate for the client port at startup, or renews one that expires soon.

use crate::failure::Failure;
use crate::os::key_file;
use diagnosis::address::address_of;
use server::config::ServerConfig;
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use tls::issue::{self, Days};
use tls::{Certificate, KeyPair};

/// A certificate that expires sooner is replaced.
const DAYS_LEFT_MIN: i64 = 30;

/// Creates the certificate, unless one exists that covers the hosts and does not expire soon.
pub(super) fn prepare(config: &ServerConfig, years: i64) -> Result<(), Failure> {
    let Some(own) = config.client_tls.as_ref().and_then(|tls| tls.files.own.as_ref()) else {
        return Ok(());
    };
    let hosts = hosts(config);
    if lasts(own, &hosts) {
        return Ok(());
    }
    let dir = own.certificate.parent().unwrap_or(&config.data_dir);
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(dir)
        .map_err(|why| Failure::io(&format!("create {}", dir.display()), &why))?;
    let days = Days { from: 0, until: years * 365 };
    let issued = issue::for_hosts(&config.name, &hosts, days).map_err(Failure::error)?;
    key_file::replace(&own.key, &issued.key)?;
    key_file::replace(&own.certificate, &issued.certificate)
}

fn lasts(own: &KeyPair, hosts: &[String]) -> bool {
    let text = fs::read(&own.certificate).unwrap_or_default();
    let known = Certificate::read_pem(&text).into_iter().next();
    own.key.exists()
        && known.is_some_and(|known| {
            known.days_left() >= DAYS_LEFT_MIN
                && hosts.iter().all(|host| known.hosts.contains(host))
        })
}

/// The hosts of all advertised and listening client URLs.
fn hosts(config: &ServerConfig) -> Vec<String> {
    let of_keyspaces = config.advertise_keyspace_urls.iter().map(|(_, url)| url);
    let advertised = config.advertise_client_urls.iter().chain(of_keyspaces).map(|url| {
        let address = address_of(url);
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        host.trim_matches(['[', ']']).to_owned()
    });
    let listened = config.listen_client.iter().map(|listen| listen.address.ip().to_string());
    let mut hosts: Vec<String> = advertised.chain(listened).collect();
    hosts.sort();
    hosts.dedup();
    hosts
}
