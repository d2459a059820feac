//! Warns about settings that are valid but may not do what the operator expects.

use super::zookeeper::MAX_BUFFER;
use crate::sources::settings::Settings;
use config::ServerConfig;
use diagnosis::address::is_loopback;

/// Logs warnings about supported settings, which the notices do not cover. Logging must already be
/// initialized.
pub fn log_warnings(config: &ServerConfig) {
    if config.zookeeper.settings.skips_acls {
        tracing::warn!("skipACL is set: ACL checks are disabled for all ZooKeeper clients");
    }
    warn_about_loopback(config);
    warn_about_unused_certificates(config);
    warn_about_single_member_restore(config);
}

/// Adds a warning for each limit that was capped below its configured value.
pub(super) fn note_lowered_limits(config: &mut ServerConfig, settings: &Settings<'_>) {
    for (flag, limit) in [
        ("max-request-bytes", config.request_limits.bytes),
        ("max-txn-ops", config.request_limits.txn_ops),
        (MAX_BUFFER, config.zookeeper.settings.max_buffer_bytes),
    ] {
        if settings.of(flag).is_some_and(|it| crate::value::size(&it) != Ok(limit)) {
            let why = format!("the value is capped at {limit}, and larger requests are rejected");
            let hint = "check that no client sends larger requests, then lower the setting to that \
                 value";
            config.notices.warn(format!("--{flag}"), &why, hint);
        }
    }
}

fn warn_about_single_member_restore(config: &ServerConfig) {
    if config.policy.listed.len() > 1
        && config.server_file.is_none()
        && data_dir::is_restored_alone(&config.data_dir)
    {
        tracing::warn!(
            "ignoring --initial-cluster because this data directory was restored as a \
             single-member cluster; the other members are only part of this cluster if they \
             were added with `member add`"
        );
    }
}

/// Warns if certificates are configured but a listener does not use TLS.
fn warn_about_unused_certificates(config: &ServerConfig) {
    for (flag, listen, tls) in [
        ("listen-client-urls", &config.listen_client, &config.client_tls),
        ("listen-peer-urls", &config.listen_peer, &config.peer_tls),
    ] {
        if tls.is_some() && listen.iter().any(|listen| !listen.secure) {
            tracing::warn!(
                flag,
                "certificates are configured, but this flag has an http:// URL, which is served \
                 without TLS"
            );
        }
    }
}

/// Warns if a member of a multi-machine cluster advertises only loopback client URLs.
fn warn_about_loopback(config: &ServerConfig) {
    let ServerConfig { listen_peer, advertise_client_urls: advertised, .. } = config;
    let alone = listen_peer.iter().all(|listen| listen.address.is_local());
    if !alone && advertised.iter().all(|url| is_loopback(url)) {
        tracing::warn!(
            url = advertised.join(","),
            "this member advertises a loopback address to clients; set --listen-client-urls or \
             --advertise-client-urls to an address that clients can reach"
        );
    }
}
