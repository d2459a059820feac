//! Logs the settings that are valid, but may not do what their operator expects.

use super::zookeeper::MAX_BUFFER;
use crate::sources::settings::Settings;
use crate::sources::zoo_cfg::ZooCfg;
use config::ServerConfig;
use diagnosis::address::is_loopback;

/// Logs all of them. The log must have been started.
pub fn log_warnings(config: &ServerConfig, settings: &Settings<'_>) {
    report_zookeeper_settings(config, settings);
    warn_of_loopback(config);
    warn_of_unused(config);
    warn_of_changed(config, settings);
}

fn report_zookeeper_settings(config: &ServerConfig, settings: &Settings<'_>) {
    let ZooCfg { ignored, of_admin_server, .. } = &settings.zoo_cfg;
    if !ignored.is_empty() {
        tracing::info!(keys = ignored.join(","), "ignored harmless settings of ZooKeeper");
    }
    if !of_admin_server.is_empty() {
        let keys = of_admin_server.join(",");
        tracing::warn!(
            keys,
            "ZooKeeper's AdminServer is not served; use the four-letter words or /metrics"
        );
    }
    if config.zookeeper.settings.skips_acls {
        tracing::warn!("skipACL is set: every ZooKeeper client passes every ACL");
    }
}

/// Warns of flags that cannot have the effect that they ask for.
fn warn_of_changed(config: &ServerConfig, settings: &Settings<'_>) {
    for (flag, limit) in [
        ("max-request-bytes", config.request_limits.bytes),
        ("max-txn-ops", config.request_limits.txn_ops),
        (MAX_BUFFER, config.zookeeper.settings.max_buffer_bytes),
    ] {
        if settings.of(flag).is_some_and(|it| it.parse() != Ok(limit)) {
            tracing::warn!(
                flag,
                limit,
                "lowered a limit to its maximum; larger requests are refused"
            );
        }
    }
    let members = settings.list("initial-cluster");
    let has_others = members.iter().any(|it| it.split('=').next() != Some(&config.name));
    if members.len() > 1
        && has_others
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
