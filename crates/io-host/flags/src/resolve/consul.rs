//! Resolves the flags for the Consul API and DNS.

use crate::duration;
use crate::sources::settings::Settings;
use crate::sources::urls;
use config::{AclDefaultPolicy, ConsulSettings, Listen, ServerConfig};
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::time::Duration;

const LISTEN: &str = "listen-consul-urls";
const LISTEN_DNS: &str = "listen-dns-urls";

/// The valid range for the minimum session TTL. Consul does not allow TTLs longer than a day.
const SESSION_TTLS: RangeInclusive<Duration> =
    Duration::from_millis(100)..=Duration::from_secs(86_400);
/// The valid range for the value size limit. A value must fit in one log entry, along with its key
/// and envelope.
const VALUE_BYTES: RangeInclusive<usize> = 1..=8 << 20;
/// The maximum length of a DNS label (RFC 1035, 2.3.4).
const LABEL_BYTES_MAX: usize = 63;
/// The maximum length of the domain. It leaves enough space in a DNS name for the service labels.
const DOMAIN_BYTES_MAX: usize = 127;
/// The size limit for a token file.
const TOKEN_BYTES_MAX: u64 = 16 << 10;

pub(super) fn resolve(config: &mut ServerConfig, settings: &Settings<'_>) -> Result<(), String> {
    let consul = &mut config.consul;
    consul.listen = settings.optional_listen(LISTEN)?;
    for url in settings.list(LISTEN_DNS) {
        let address = dns_address(&url)?;
        if !consul.listen_dns.contains(&address) {
            consul.listen_dns.push(address);
        }
    }
    let paths = settings.list("consul-config-dir");
    if !paths.is_empty() {
        if consul.listen.is_empty() {
            return Err(format!("--consul-config-dir requires --{LISTEN}"));
        }
        consul.files =
            Some(agent_runtime::Files::new(agent_config::Sources::embedded(paths), false));
    }
    let token_file = settings.of("dns-token-file");
    consul.dns_token =
        token_file.as_deref().map(|it| read_token("dns-token-file", it)).transpose()?;
    let shared = &mut consul.settings;
    shared.acl_default_policy =
        settings.parse("consul-acl-default-policy", "allow or deny", AclDefaultPolicy::parse)?;
    let ttl = |text: &str| duration::parse(text).ok().filter(|it| SESSION_TTLS.contains(it));
    let ttl = settings.parse("consul-session-ttl-min", "a duration from 100ms to 24h", ttl)?;
    shared.session_ttl_min = ttl.unwrap_or(shared.session_ttl_min);
    shared.value_bytes_max =
        settings.size("consul-max-value-bytes", VALUE_BYTES)?.unwrap_or(shared.value_bytes_max);
    resolve_names(shared, settings)
}

/// Returns each Consul HTTP listener, paired with the name of the flag that configured it.
pub(super) fn listeners(config: &ServerConfig) -> impl Iterator<Item = (&'static str, &Listen)> {
    config.consul.listen.iter().map(|it| (LISTEN, it))
}

/// Returns an error message for each non-loopback DNS listener, unless a root password is
/// configured. DNS has neither TLS nor client authentication, so only the permissions of the DNS
/// token limit what a query can reveal.
pub(super) fn dns_exposures(config: &ServerConfig) -> impl Iterator<Item = String> {
    let is_open = |it: &&SocketAddr| !it.ip().is_loopback() && config.root_password.is_none();
    config.consul.listen_dns.iter().filter(is_open).map(|address| {
        format!(
            "--{LISTEN_DNS}: dns://{address} can be reached from other machines, and the \
             cluster has no users, so anyone could look up every service and node\n  \
             try: listen on loopback with --{LISTEN_DNS} dns://127.0.0.1:{}, or set \
             --root-password-file and --dns-token-file, or add --insecure \
             (TRIMARAN_INSECURE=true) if the network is trusted",
            address.port()
        )
    })
}

pub(crate) fn dns_address(url: &str) -> Result<SocketAddr, String> {
    let as_http = url.strip_prefix("dns://").map(|address| format!("http://{address}"));
    let listen = as_http.and_then(|it| urls::listen(LISTEN_DNS, &it).ok());
    listen.and_then(|it| it.address.tcp()).ok_or_else(|| {
        format!(
            "invalid value {url:?} for --{LISTEN_DNS}; expected dns://IP:PORT, for example \
             dns://127.0.0.1:8600"
        )
    })
}

pub(crate) fn read_token(flag: &str, path: &str) -> Result<String, String> {
    let text = crate::text_file::read(path).map_err(|why| format!("--{flag} {path}: {why}"))?;
    let token = text.trim();
    if token.len() as u64 >= TOKEN_BYTES_MAX
        || token.is_empty()
        || token.contains(char::is_whitespace)
    {
        return Err(format!("--{flag} {path}: the file must contain a single token on one line"));
    }
    Ok(token.to_owned())
}

/// Resolves the datacenter and the domain. Both are used in DNS names, which are case-insensitive,
/// so they are converted to lowercase.
fn resolve_names(shared: &mut ConsulSettings, settings: &Settings<'_>) -> Result<(), String> {
    if let Some(name) = settings.of("consul-datacenter") {
        if !is_label(&name) {
            return Err(format!(
                "invalid value {name:?} for --consul-datacenter; expected up to \
                 {LABEL_BYTES_MAX} letters, digits, hyphens or underscores"
            ));
        }
        shared.datacenter = name.to_ascii_lowercase();
    }
    if let Some(text) = settings.of("consul-domain") {
        let domain = text.strip_suffix('.').unwrap_or(&text);
        if domain.len() > DOMAIN_BYTES_MAX || !domain.split('.').all(is_label) {
            return Err(format!(
                "invalid value {text:?} for --consul-domain; expected a DNS name of at most \
                 {DOMAIN_BYTES_MAX} bytes, for example consul"
            ));
        }
        shared.domain = domain.to_ascii_lowercase();
    }
    Ok(())
}

pub(crate) fn is_label(text: &str) -> bool {
    (1..=LABEL_BYTES_MAX).contains(&text.len())
        && text.bytes().all(|it| it.is_ascii_alphanumeric() || matches!(it, b'-' | b'_'))
}
