//! Resolves and validates the TLS flags.

use super::keyspaces::flag_of;
use super::settings::Settings;
use crate::server::flags::tls::ServerTlsArgs;
use server::config::{PeerNames, ServerConfig};
use std::net::IpAddr;
use std::path::PathBuf;
use tls::{Files, KeyPair, Options, Role, Rules};

/// The subdirectory of the data directory for the `--auto-tls` certificate, as in etcd.
const AUTO_DIR: &str = "fixtures/client";

/// Adds the TLS settings to a configuration whose listeners are already resolved.
pub(crate) fn resolve(
    config: &mut ServerConfig,
    args: &ServerTlsArgs,
    settings: &Settings<'_>,
) -> Result<(), String> {
    let text = |flag: &Option<String>, name| settings.text(flag, name, "");
    let rules = Rules::parse(
        &text(&args.tls_min_version, "tls-min-version"),
        &text(&args.tls_max_version, "tls-max-version"),
        &text(&args.cipher_suites, "cipher-suites"),
    )?;
    if settings.is_set(&args.peer_auto_tls, "peer-auto-tls")? {
        return Err("--peer-auto-tls is refused: with self-signed certificates, anyone who can reach the peer port \
         could act as a node\n  \
                    try: `trimaran certs init` and `trimaran certs node`, then --peer-cert-file, --peer-key-file \
                    and --peer-trusted-ca-file"
            .to_owned());
    }
    config.client_tls = client(config, args, settings, &rules)?;
    config.client_cert_auth = settings.is_set(&args.client_cert_auth, "client-cert-auth")?;
    config.peer_tls = peer(config, args, settings, rules)?;
    let names = |flag, name| -> Vec<String> {
        let all = settings.of(flag, name).unwrap_or_default();
        all.split(',').map(str::trim).filter(|one| !one.is_empty()).map(str::to_owned).collect()
    };
    config.trusted_proxies = names(&args.trusted_proxy, "trusted-proxy");
    let is_verified = config.client_tls.as_ref().is_some_and(|it| it.files.authorities.is_some());
    let mut named = config.trusted_proxies.iter().filter(|it| it.parse::<IpAddr>().is_err());
    if let Some(name) = named.next().filter(|_| !is_verified) {
        return Err(format!(
            "--trusted-proxy {name} is no IP address, and a certificate's name needs --trusted-ca-file"
        ));
    }
    config.peer_names = PeerNames {
        common_names: names(&args.peer_cert_allowed_cn, "peer-cert-allowed-cn"),
        hosts: names(&args.peer_cert_allowed_hostname, "peer-cert-allowed-hostname"),
    };
    if !config.peer_names.common_names.is_empty() && !config.peer_names.hosts.is_empty() {
        return Err(
            "--peer-cert-allowed-cn and --peer-cert-allowed-hostname are mutually exclusive".into(),
        );
    }
    Ok(())
}

/// The validity of the `--auto-tls` certificate in years, if that flag is set.
pub(crate) fn auto(args: &ServerTlsArgs, settings: &Settings<'_>) -> Result<Option<i64>, String> {
    let years = settings.text(&args.self_signed_cert_validity, "self-signed-cert-validity", "1");
    let years = years.parse().ok().filter(|years| (1..=100).contains(years)).ok_or_else(|| {
        format!("--self-signed-cert-validity is {years:?}; expected 1 to 100 years")
    })?;
    Ok(settings.is_set(&args.auto_tls, "auto-tls")?.then_some(years))
}

fn client(
    config: &ServerConfig,
    args: &ServerTlsArgs,
    settings: &Settings<'_>,
    rules: &Rules,
) -> Result<Option<Options>, String> {
    let own = pair(
        ("cert-file", settings.of(&args.cert_file, "cert-file")),
        ("key-file", settings.of(&args.key_file, "key-file")),
    )?;
    let auto = settings.is_set(&args.auto_tls, "auto-tls")?;
    let own = match (own, auto) {
        (Some(_), true) => {
            return Err("--auto-tls and --cert-file are mutually exclusive".into());
        }
        (None, true) => Some(auto_files(config)),
        (own, false) => own,
    };
    let authorities = settings.of(&args.trusted_ca_file, "trusted-ca-file").map(PathBuf::from);
    let wanted = settings.is_set(&args.client_cert_auth, "client-cert-auth")?;
    if wanted && authorities.is_none() {
        return Err(
            "--client-cert-auth needs --trusted-ca-file: the CAs that verify client certificates"
                .into(),
        );
    }
    if own.is_none() {
        let secure = config.listen_client.iter().chain(&config.listen_metrics).find(|it| it.secure);
        return match secure {
            Some(it) => Err(missing(flag_of(it), "--cert-file and --key-file, or --auto-tls")),
            None => Ok(None),
        };
    }
    let revoked = settings.of(&args.client_crl_file, "client-crl-file").map(PathBuf::from);
    if revoked.is_some() && authorities.is_none() {
        return Err(
            "--client-crl-file needs --trusted-ca-file: without it, clients present no certificates"
                .into(),
        );
    }
    // As in etcd, a trusted CA implies that client certificates are required.
    let role = Role::Server { client_certificates: authorities.is_some() };
    let files = Files { own, authorities, revoked };
    Ok(Some(Options { files, rules: rules.clone(), role }))
}

fn peer(
    config: &ServerConfig,
    args: &ServerTlsArgs,
    settings: &Settings<'_>,
    rules: Rules,
) -> Result<Option<Options>, String> {
    let own = pair(
        ("peer-cert-file", settings.of(&args.peer_cert_file, "peer-cert-file")),
        ("peer-key-file", settings.of(&args.peer_key_file, "peer-key-file")),
    )?;
    let authorities = settings.of(&args.peer_trusted_ca_file, "peer-trusted-ca-file");
    settings.is_set(&args.peer_client_cert_auth, "peer-client-cert-auth")?;
    let (Some(own), Some(authorities)) = (own, authorities) else {
        return match config.listen_peer.iter().any(|listen| listen.secure) {
            true => Err(missing(
                "listen-peer-urls",
                "--peer-cert-file, --peer-key-file and --peer-trusted-ca-file",
            )),
            false => Ok(None),
        };
    };
    let revoked = settings.of(&args.peer_crl_file, "peer-crl-file").map(PathBuf::from);
    let files = Files { own: Some(own), authorities: Some(authorities.into()), revoked };
    Ok(Some(Options { files, rules, role: Role::Peer }))
}

fn missing(flag: &str, needed: &str) -> String {
    format!(
        "--{flag} has an https URL, which needs {needed}\n  \
         try: create certificates with `trimaran certs`"
    )
}

/// A certificate and its key, or neither.
pub(in crate::server) fn pair(
    (certificate_flag, certificate): (&str, Option<String>),
    (key_flag, key): (&str, Option<String>),
) -> Result<Option<KeyPair>, String> {
    match (certificate, key) {
        (Some(certificate), Some(key)) => {
            Ok(Some(KeyPair { certificate: certificate.into(), key: key.into() }))
        }
        (None, None) => Ok(None),
        (Some(_), None) => Err(format!("--{certificate_flag} needs --{key_flag}")),
        (None, Some(_)) => Err(format!("--{key_flag} needs --{certificate_flag}")),
    }
}

/// The paths of the `--auto-tls` certificate and key.
fn auto_files(config: &ServerConfig) -> KeyPair {
    let dir = config.data_dir.join(AUTO_DIR);
    KeyPair { certificate: dir.join("cert.pem"), key: dir.join("key.pem") }
}
