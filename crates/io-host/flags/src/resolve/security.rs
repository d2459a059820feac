//! Resolves and validates the TLS flags, and rejects security settings that have an empty value.

use super::keyspaces::client_listeners;
use super::zookeeper::schemes;
use crate::sources::settings::Settings;
use crate::sources::zoo_cfg::PortTls;
use config::{PeerNames, ServerConfig};
use std::net::IpAddr;
use std::path::PathBuf;
use tls::{Files, KeyPair, Options, Role, Rules};

/// The subdirectory of the data directory that holds generated certificates. Matches etcd.
pub const AUTO_DIR: &str = "fixtures";

/// Adds the TLS settings to a configuration whose listeners are already resolved.
pub(crate) fn resolve(config: &mut ServerConfig, settings: &Settings<'_>) -> Result<(), String> {
    config.client_tls = client(config, settings)?;
    config.client_cert_auth = settings.is_set("client-cert-auth")?;
    config.peer_tls = peer(config, settings)?;
    config.peer_client_tls = dialling(config, settings)?;
    config.trusted_proxies = settings.list("trusted-proxy");
    let is_verified = config.verifies_clients();
    let mut named = config.trusted_proxies.iter().filter(|it| it.parse::<IpAddr>().is_err());
    if let Some(name) = named.next().filter(|_| !is_verified) {
        return Err(format!(
            "--trusted-proxy {name} is not an IP address, and identifying a proxy by its \
             certificate name requires --trusted-ca-file"
        ));
    }
    config.peer_names = PeerNames {
        common_names: settings.list("peer-cert-allowed-cn"),
        hosts: settings.list("peer-cert-allowed-hostname"),
    };
    if !config.peer_names.common_names.is_empty() && !config.peer_names.hosts.is_empty() {
        return Err(
            "--peer-cert-allowed-cn and --peer-cert-allowed-hostname are mutually exclusive".into(),
        );
    }
    let is_unverified = config.peer_tls.as_ref().is_some_and(|it| it.role == Role::UnverifiedPeer);
    if is_unverified && config.peer_names != PeerNames::default() {
        return Err("--peer-auto-tls does not verify certificates, so it cannot enforce \
             --peer-cert-allowed-cn or --peer-cert-allowed-hostname"
            .into());
    }
    Ok(())
}

/// Rejects settings that restrict who may connect if there is no TLS listener to enforce them. In
/// the same situation, etcd ignores the settings and accepts every connection.
///
/// A single TLS listener is enough, because it is common to also have plaintext listeners on
/// loopback or during a migration to TLS.
pub(super) fn require_tls_listeners(
    config: &ServerConfig,
    settings: &Settings<'_>,
) -> Result<(), String> {
    if !client_listeners(config).any(|(_, it)| it.secure) {
        let files = ["trusted-ca-file", "client-crl-file"];
        if let Some(flag) = first_given(settings, "client-cert-auth", &files)? {
            return Err(format!(
                "--{flag} has no effect without TLS, and no client listener uses TLS\n  \
                 try: add an https:// URL to --listen-client-urls, with --cert-file and --key-file, or remove the flag"
            ));
        }
    }
    if !config.listen_peer.iter().any(|it| it.secure) {
        let values = [
            "peer-crl-file",
            "peer-cert-allowed-cn",
            "peer-cert-allowed-hostname",
            "peer-trusted-ca-file",
        ];
        if let Some(flag) = first_given(settings, "peer-client-cert-auth", &values)? {
            return Err(format!(
                "--{flag} has no effect without TLS, and no peer listener uses TLS\n  \
                 try: add an https:// URL to --listen-peer-urls, with --peer-cert-file and --peer-key-file, or remove the flag"
            ));
        }
    }
    Ok(())
}

/// Returns `switch` if that boolean flag is enabled, or otherwise the first of `flags` that has a
/// value.
fn first_given(
    settings: &Settings<'_>,
    switch: &'static str,
    flags: &[&'static str],
) -> Result<Option<&'static str>, String> {
    if settings.is_set(switch)? {
        return Ok(Some(switch));
    }
    Ok(flags.iter().copied().find(|flag| settings.of(flag).is_some()))
}

/// Rejects empty values for settings whose default is less secure. An empty value usually comes
/// from an unset variable in a script.
pub(super) fn reject_empty(config: &ServerConfig, settings: &Settings<'_>) -> Result<(), String> {
    settings.reject_empty("root-password-file")?;
    settings.reject_empty("audit-log")?;
    settings.reject_empty("consul-acl-default-policy")?;
    settings.reject_empty("consul-config-dir")?;
    settings.reject_empty("dns-token-file")?;
    settings.reject_empty("zookeeper-config")?;
    settings.reject_empty("zookeeper-require-auth")?;
    settings.reject_empty("host-whitelist")?;
    // etcd configuration templates leave all TLS settings empty for a port that is plaintext or
    // uses a generated certificate.
    let has_files = |options: &Option<Options>, port| {
        options.as_ref().is_some_and(|it| {
            it.files.authorities.is_some() || it.files.own != Some(auto_files(config, port))
        })
    };
    // Setting a CA makes a port verify its clients, even if its own certificate is generated.
    if config.client_tls.is_some() {
        settings.reject_empty("trusted-ca-file")?;
    }
    if has_files(&config.client_tls, "client") {
        settings.reject_empty("client-cert-auth")?;
        settings.reject_empty("client-crl-file")?;
    }
    if has_files(&config.peer_tls, "peer") {
        settings.reject_empty("peer-crl-file")?;
        // The two allowlists are mutually exclusive, so one may be empty if the other is set.
        if config.peer_names == PeerNames::default() {
            settings.reject_empty("peer-cert-allowed-cn")?;
            settings.reject_empty("peer-cert-allowed-hostname")?;
        }
    }
    Ok(())
}

/// Returns the validity period of generated certificates, in years.
pub(crate) fn validity(settings: &Settings<'_>) -> Result<i64, String> {
    let years = |text: &str| text.parse().ok().filter(|it| (1..=100).contains(it));
    Ok(settings.parse("self-signed-cert-validity", "1 to 100 years", years)?.unwrap_or(1))
}

/// Resolves the TLS versions and cipher suites for a port. Flags take precedence over the zoo.cfg.
fn rules(settings: &Settings<'_>, port: &PortTls) -> Result<Rules, String> {
    Rules::parse(
        &settings.text("tls-min-version", port.version_min),
        &settings.text("tls-max-version", port.version_max),
        &settings.text("cipher-suites", &port.suites),
    )
}

fn client(config: &ServerConfig, settings: &Settings<'_>) -> Result<Option<Options>, String> {
    let port = &settings.zoo_cfg.client_tls;
    let rules = rules(settings, port)?;
    let own = key_pair(settings, "cert-file", "key-file")?;
    let auto = settings.is_set("auto-tls")?;
    // As in etcd, certificate files take precedence over --auto-tls.
    let own = own.or_else(|| auto.then(|| auto_files(config, "client")));
    let authorities = settings.of("trusted-ca-file").map(PathBuf::from);
    let wanted = settings.is_set("client-cert-auth")?;
    if wanted && authorities.is_none() {
        return Err(
            "--client-cert-auth requires --trusted-ca-file, which is used to verify client \
             certificates"
                .into(),
        );
    }
    if own.is_none() {
        let metrics = config.listen_metrics.iter().map(|it| ("listen-metrics-urls", it));
        return match client_listeners(config).chain(metrics).find(|(_, it)| it.secure) {
            Some((flag, _)) => Err(missing(flag, "--cert-file and --key-file, or --auto-tls")),
            None if wanted => Err(
                "--client-cert-auth requires --cert-file and --key-file, or --auto-tls, because \
                 clients can only present certificates over TLS"
                    .into(),
            ),
            None => Ok(None),
        };
    }
    let revoked = settings.of("client-crl-file").map(PathBuf::from);
    if revoked.is_some() && authorities.is_none() {
        return Err(
            "--client-crl-file requires --trusted-ca-file, because clients are not asked for a \
             certificate without it"
                .into(),
        );
    }
    // As in etcd, a trusted CA implies that client certificates are required.
    let role = Role::Server { client_certificates: authorities.is_some() };
    let files = Files { own, authorities, revoked, passwords: port.passwords.clone() };
    Ok(Some(Options { files, rules, role }))
}

fn peer(config: &ServerConfig, settings: &Settings<'_>) -> Result<Option<Options>, String> {
    let port = &settings.zoo_cfg.peer_tls;
    let rules = rules(settings, port)?;
    let own = key_pair(settings, "peer-cert-file", "peer-key-file")?;
    let authorities = settings.of("peer-trusted-ca-file");
    let is_wanted = settings.is_set("peer-client-cert-auth")?;
    if settings.is_set("peer-auto-tls")? && own.is_none() {
        if is_wanted || authorities.is_some() || settings.of("peer-crl-file").is_some() {
            return Err(
                "--peer-auto-tls does not verify certificates, so it cannot be combined with \
                 --peer-client-cert-auth, --peer-trusted-ca-file or --peer-crl-file\n  \
                 try: use --peer-cert-file and --peer-key-file instead"
                    .into(),
            );
        }
        let files = Files { own: Some(auto_files(config, "peer")), ..Files::default() };
        return Ok(Some(Options { files, rules, role: Role::UnverifiedPeer }));
    }
    let (Some(own), Some(authorities)) = (own, authorities) else {
        return match config.listen_peer.iter().any(|listen| listen.secure) {
            true => Err(missing(
                "listen-peer-urls",
                "--peer-cert-file, --peer-key-file and --peer-trusted-ca-file",
            )),
            false if is_wanted => {
                Err("--peer-client-cert-auth requires --peer-cert-file, --peer-key-file and \
                     --peer-trusted-ca-file"
                    .into())
            }
            false => Ok(None),
        };
    };
    let revoked = settings.of("peer-crl-file").map(PathBuf::from);
    let passwords = port.passwords.clone();
    let files = Files { own: Some(own), authorities: Some(authorities.into()), revoked, passwords };
    Ok(Some(Options { files, rules, role: Role::Peer }))
}

/// Returns the TLS options for outgoing peer connections, if `--peer-client-cert-file` specifies a
/// separate certificate for them.
fn dialling(config: &ServerConfig, settings: &Settings<'_>) -> Result<Option<Options>, String> {
    let own = key_pair(settings, "peer-client-cert-file", "peer-client-key-file")?;
    match &config.peer_tls {
        _ if own.is_none() => Ok(None),
        Some(Options { files, rules, role: Role::Peer }) => Ok(Some(Options {
            files: Files { own, ..files.clone() },
            rules: rules.clone(),
            role: Role::Peer,
        })),
        _ => Err("--peer-client-cert-file requires --peer-cert-file, --peer-key-file and \
             --peer-trusted-ca-file"
            .into()),
    }
}

fn missing(flag: &str, needed: &str) -> String {
    let (_, secure) = schemes(flag);
    let article = if secure == "https" { "an" } else { "a" };
    format!(
        "--{flag} has {article} {secure} URL, which requires {needed}\n  \
         try: create certificates with `trimaran certs`"
    )
}

/// A flag whose value is a file path.
pub(crate) struct FileFlag {
    pub(crate) name: &'static str,
    pub(crate) path: Option<String>,
}

fn key_pair(
    settings: &Settings<'_>,
    certificate: &'static str,
    key: &'static str,
) -> Result<Option<KeyPair>, String> {
    let flag = |name| FileFlag { name, path: settings.of(name) };
    pair(flag(certificate), flag(key))
}

/// Combines a certificate flag and a key flag into a key pair. Returns `None` if neither is set,
/// and an error if only one is.
pub(crate) fn pair(certificate: FileFlag, key: FileFlag) -> Result<Option<KeyPair>, String> {
    match (certificate.path, key.path) {
        (Some(certificate), Some(key)) => {
            Ok(Some(KeyPair { certificate: certificate.into(), key: key.into() }))
        }
        (None, None) => Ok(None),
        (Some(_), None) => Err(format!("--{} requires --{}", certificate.name, key.name)),
        (None, Some(_)) => Err(format!("--{} requires --{}", key.name, certificate.name)),
    }
}

/// Returns the paths of the generated certificate and key for a port.
fn auto_files(config: &ServerConfig, port: &str) -> KeyPair {
    let dir = config.data_dir.join(AUTO_DIR).join(port);
    KeyPair { certificate: dir.join("cert.pem"), key: dir.join("key.pem") }
}
