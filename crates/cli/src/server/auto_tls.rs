//! Implements `--auto-tls` and `--peer-auto-tls`, which create certificates at startup and renew
//! those that are about to expire.

use crate::failure::Failure;
use crate::os::key_file;
use config::{Address, Listen, ServerConfig};
use flags::AUTO_DIR;
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, absolute};
use tls::issue::{self, Days};
use tls::{Certificate, KeyPair, Options, Role, Security, Target};

/// Certificates that expire within this many days are renewed.
const DAYS_LEFT_MIN: i64 = 30;

/// Creates any missing or expiring certificates in the data directory.
pub(super) fn prepare(config: &ServerConfig, years: i64) -> Result<(), Failure> {
    for (tls, hosts) in [&config.client_tls, &config.peer_tls].into_iter().zip(hosts_of(config)) {
        if let Some(own) = tls.as_ref().and_then(|it| pending(config, it, &hosts)) {
            create(config, own, &hosts, years)?;
        }
    }
    Ok(())
}

/// Returns a copy of the configuration that can be validated before [`prepare`] has run.
///
/// It omits TLS settings whose certificates do not exist yet, after checking that their other files
/// can be loaded. It also omits Unix sockets in directories that [`prepare`] would create.
pub(super) fn without_pending(config: &ServerConfig) -> Result<ServerConfig, Failure> {
    let mut rest = config.clone();
    for (tls, hosts) in [&mut rest.client_tls, &mut rest.peer_tls].into_iter().zip(hosts_of(config))
    {
        let taken = tls.take_if(|it| pending(config, it, &hosts).is_some());
        if taken.is_some() {
            for all in [
                &mut rest.listen_client,
                &mut rest.listen_http,
                &mut rest.listen_peer,
                &mut rest.listen_metrics,
                &mut rest.consul.listen,
            ] {
                all.retain(|it| !awaits_folder(&it.address, &config.data_dir));
            }
        }
        if let Some(mut options) = taken.filter(|it| it.files.authorities.is_some()) {
            options.files.own = None;
            options.role = Role::Client { verify: true };
            Security::new(options).map_err(|why| Failure::error(why.to_string()))?;
        }
    }
    Ok(rest)
}

/// Returns true if `address` is a Unix socket in a directory that will be created along with the
/// data directory.
fn awaits_folder(address: &Address, data_dir: &Path) -> bool {
    let Address::Unix(socket) = address else { return false };
    let Ok(socket) = absolute(socket) else { return false };
    let Ok(data_dir) = absolute(data_dir) else { return false };
    socket.parent().is_some_and(|folder| !folder.exists() && data_dir.starts_with(folder))
}

/// Returns the certificate and key paths if they need to be created or renewed.
fn pending<'a>(config: &ServerConfig, tls: &'a Options, hosts: &[String]) -> Option<&'a KeyPair> {
    let own = tls.files.own.as_ref()?;
    (own.certificate.starts_with(config.data_dir.join(AUTO_DIR)) && !lasts(own, hosts))
        .then_some(own)
}

/// Returns the hosts for the client-facing certificate and for the peer certificate.
fn hosts_of(config: &ServerConfig) -> [Vec<String>; 2] {
    let of_keyspaces = config.advertise_keyspace_urls.iter().map(|(_, url)| url);
    [
        hosts(config.advertise_client_urls.iter().chain(of_keyspaces), &config.listen_client),
        hosts(config.initial_advertise_peer_urls.iter(), &config.listen_peer),
    ]
}

fn create(
    config: &ServerConfig,
    own: &KeyPair,
    hosts: &[String],
    years: i64,
) -> Result<(), Failure> {
    let dir = own.certificate.parent().unwrap_or(&config.data_dir);
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(dir)
        .map_err(|why| Failure::io(&format!("create {}", dir.display()), &why))?;
    let days = Days { from: 0, until: years * 365 };
    let issued = issue::for_hosts(&config.name, hosts, days).map_err(Failure::error)?;
    key_file::replace(&own.key, &issued.key)?;
    key_file::replace(&own.certificate, &issued.certificate)
}

/// Returns true if the certificate exists, covers all `hosts`, and is not about to expire.
fn lasts(own: &KeyPair, hosts: &[String]) -> bool {
    let text = fs::read(&own.certificate).unwrap_or_default();
    let known = Certificate::read_pem(&text).into_iter().next();
    own.key.exists()
        && known.is_some_and(|known| {
            known.days_left() >= DAYS_LEFT_MIN
                && hosts.iter().all(|host| known.hosts.contains(host))
        })
}

/// Returns the hosts in the advertised URLs and listen addresses.
fn hosts<'a>(advertised: impl Iterator<Item = &'a String>, listeners: &[Listen]) -> Vec<String> {
    let advertised =
        advertised.map(|url| Target::new(url).host().trim_matches(['[', ']']).to_owned());
    let listened = listeners.iter().filter_map(|it| it.address.tcp()).map(|it| it.ip().to_string());
    let mut hosts: Vec<String> = advertised.chain(listened).collect();
    hosts.sort();
    hosts.dedup();
    hosts
}
