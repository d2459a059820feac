//! Finds the settings that are valid, but may not do what their operator expects.

use super::zookeeper::MAX_BUFFER;
use crate::sources::settings::Settings;
use config::ServerConfig;
use diagnosis::address::is_loopback;

/// Logs those that are obeyed, and so are not among the notices. The log must have been started.
pub fn log_warnings(config: &ServerConfig) {
    if config.zookeeper.settings.skips_acls {
        tracing::warn!("skipACL is set: every ZooKeeper client passes every ACL");
    }
    warn_of_loopback(config);
    warn_of_unused(config);
    warn_of_restored_alone(config);
}

/// Notes the limits that are lower than their flags ask for.
pub(super) fn note_lowered_limits(config: &mut ServerConfig, settings: &Settings<'_>) {
    for (flag, limit) in [
        ("max-request-bytes", config.request_limits.bytes),
        ("max-txn-ops", config.request_limits.txn_ops),
        (MAX_BUFFER, config.zookeeper.settings.max_buffer_bytes),
    ] {
        if settings.of(flag).is_some_and(|it| crate::value::size(&it) != Ok(limit)) {
            let why = format!("it is lowered to {limit}, and larger requests are refused");
            let remedy = "make sure that no client sends more, and set that value";
            config.notices.warn(format!("--{flag}"), &why, remedy);
        }
    }
}

fn warn_of_restored_alone(config: &ServerConfig) {
    if config.policy.listed.len() > 1
        && config.server_file.is_none()
        && data_dir::is_restored_alone(&config.data_dir)
    {
        tracing::warn!(
            "--initial-cluster is ignored: this directory was restored as a cluster of one. Unless the other members \
             have joined it with `member add`, they are not in its cluster"
        );
    }
}

/// Warns if certificates are configured but a listener does not use TLS.
fn warn_of_unused(config: &ServerConfig) {
    for (flag, listen, tls) in [
        ("listen-client-urls", &config.listen_client, &config.client_tls),
        ("listen-peer-urls", &config.listen_peer, &config.peer_tls),
    ] {
        if tls.is_some() && listen.iter().any(|listen| !listen.secure) {
            tracing::warn!(
                flag,
                "certificates are configured, but an http:// URL of this flag is served without TLS"
            );
        }
    }
}

/// Warns if a member of a multi-machine cluster advertises only loopback client URLs.
fn warn_of_loopback(config: &ServerConfig) {
    let ServerConfig { listen_peer, advertise_client_urls: advertised, .. } = config;
    let alone = listen_peer.iter().all(|listen| listen.address.is_local());
    if !alone && advertised.iter().all(|url| is_loopback(url)) {
        tracing::warn!(
            url = advertised.join(","),
            "this node advertises a loopback address to clients; set \
             --listen-client-urls or --advertise-client-urls to an address of this machine"
        );
    }
}
