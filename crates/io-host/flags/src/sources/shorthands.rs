//! Expands `--address` and `--certs-dir` into the equivalent etcd flags.
//!
//! The shorthands only supply defaults, so each of the etcd flags can still be set explicitly.

use crate::value::boolean;
use diagnosis::address::is_loopback;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::path::Path;

pub(super) const FLAGS: [&str; 2] = ["address", "certs-dir"];

const CLIENT_PORT: u16 = 2379;
const PEER_PORT: u16 = 2380;

type Values = BTreeMap<&'static str, String>;

/// Looks up a setting by its flag name.
type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Returns the flag values that the shorthands imply. `is_offline` is set for commands that only
/// create a data directory, and so do not need certificates.
pub(super) fn expand(setting: Lookup<'_>, is_offline: bool) -> Result<Values, String> {
    let mut values = Values::new();
    let certs_dir = setting("certs-dir");
    if let Some(dir) = &certs_dir {
        add_certificates(&mut values, dir.as_ref(), setting, is_offline)?;
    }
    let address = setting("address");
    if address.is_some() && setting("zookeeper-config").is_some() {
        return Err("--address cannot be combined with --zookeeper-config, because zoo.cfg defines the peer address\n  \
            try: remove --address, and use --listen-client-urls to serve the etcd API".into());
    }
    // `--certs-dir` alone implies localhost. Otherwise the default listeners would be used, and
    // they do not enable TLS.
    let Some(host) = address.as_deref().or(certs_dir.as_ref().map(|_| "localhost")) else {
        return Ok(values);
    };
    for (prefix, listen, advertise, port) in [
        ("", "listen-client-urls", "advertise-client-urls", CLIENT_PORT),
        ("peer-", "listen-peer-urls", "initial-advertise-peer-urls", PEER_PORT),
    ] {
        // A `zoo.cfg` has the address of its peer port.
        if port == PEER_PORT && setting("zookeeper-config").is_some() {
            continue;
        }
        let has_tls = certs_dir.is_some()
            || setting(&format!("{prefix}cert-file")).is_some()
            || setting(&format!("{prefix}auto-tls")).is_some_and(|it| boolean(&it) == Some(true));
        let default = (if has_tls { "https" } else { "http" }, port);
        let given = setting(listen).unwrap_or_default();
        let given = Vec::from_iter(given.split(',').map(str::trim));
        // Prefer a listener that other machines can reach.
        let mut reachable = given.iter().filter(|url| !is_loopback(url)).chain(&given);
        let (scheme, port) = reachable.find_map(|url| scheme_and_port(url)).unwrap_or(default);
        let own = host_and_port(host, port)?;
        if setting(listen).is_none() && !is_offline {
            let listeners = listeners(&own, port, listen)?;
            let urls = Vec::from_iter(listeners.iter().map(|it| format!("{scheme}://{it}")));
            values.insert(listen, urls.join(","));
        }
        if address.is_some() {
            values.insert(advertise, format!("{scheme}://{own}"));
        }
    }
    Ok(values)
}

/// Returns the scheme and port of a URL, or `None` for a Unix socket.
fn scheme_and_port(url: &str) -> Option<(&str, u16)> {
    let (scheme, rest) = url.split_once("://").filter(|(scheme, _)| scheme.starts_with("http"))?;
    let port = rest.trim_end_matches('/').rsplit_once(':')?.1.parse().ok()?;
    Some((scheme, port))
}

/// Returns the `HOST:PORT` to advertise.
fn host_and_port(host: &str, port: u16) -> Result<String, String> {
    let is_name = host.bytes().all(|it| it.is_ascii_alphanumeric() || b"-._".contains(&it));
    match host.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(ip) if !ip.is_unspecified() => Ok(SocketAddr::new(ip, port).to_string()),
        Err(_) if is_name => Ok(format!("{host}:{port}")),
        _ => Err(format!(
            "invalid value {host:?} for --address; expected an IP address or DNS name that \
             other machines can reach, without a port\n  \
             try: to use other ports, set --listen-client-urls and --listen-peer-urls"
        )),
    }
}

/// Returns the addresses to listen on for the `HOST:PORT` in `own`, as the default for `flag`.
fn listeners(own: &str, port: u16, flag: &str) -> Result<Vec<String>, String> {
    if own == format!("localhost:{port}") {
        return Ok(vec![own.into()]);
    }
    let mut addresses = match own.parse::<SocketAddr>() {
        Ok(address) => vec![address],
        Err(_) => local_addresses(own).map_err(|why| {
            format!(
                "--address: {why}\n  \
                 try: correct the name or its DNS record, or choose the addresses to listen on \
                 with --listen-client-urls and --listen-peer-urls"
            )
        })?,
    };
    // Also listen on loopback, because local client commands connect there by default.
    if flag == "listen-client-urls" && addresses.iter().any(|it| !it.ip().is_loopback()) {
        addresses.push((Ipv4Addr::LOCALHOST, port).into());
    }
    Ok(addresses.iter().map(ToString::to_string).collect())
}

/// Resolves `NAME:PORT`, and returns the addresses that belong to this machine.
fn local_addresses(name: &str) -> Result<Vec<SocketAddr>, String> {
    let all = name.to_socket_addrs().map_err(|why| format!("cannot resolve {name}: {why}"))?;
    let is_local = |it: &SocketAddr| {
        // A link-local address cannot be written in a URL.
        let has_scope = matches!(it, SocketAddr::V6(it) if it.scope_id() != 0);
        !has_scope
            && !it.ip().is_unspecified()
            && UdpSocket::bind(SocketAddr::new(it.ip(), 0)).is_ok()
    };
    let local = Vec::from_iter(all.filter(is_local));
    if local.is_empty() {
        return Err(format!("{name} does not resolve to an address of this machine"));
    }
    Ok(local)
}

fn add_certificates(
    values: &mut Values,
    dir: &Path,
    setting: Lookup<'_>,
    is_offline: bool,
) -> Result<(), String> {
    let stored_name = || data_dir::name_in(setting("data-dir")?.as_ref());
    let name = setting("name")
        .or_else(stored_name)
        .ok_or("--certs-dir requires --name, which is used to find NAME.crt and NAME.key")?;
    for (file, flags) in [
        (format!("{name}.crt"), ["cert-file", "peer-cert-file"]),
        (format!("{name}.key"), ["key-file", "peer-key-file"]),
        ("ca.crt".into(), ["trusted-ca-file", "peer-trusted-ca-file"]),
        // The CRL must exist at startup, because one that was created later would not be loaded.
        ("crl.pem".into(), ["client-crl-file", "peer-crl-file"]),
    ] {
        let path = dir.join(&file);
        let is_used = !is_offline && flags.iter().any(|flag| setting(flag).is_none());
        if is_used && path.try_exists().is_ok_and(|exists| !exists) {
            return Err(format!(
                "--certs-dir: {} does not exist\n  \
                 try: copy ca.crt, crl.pem, {name}.crt and {name}.key into the directory. You \
                 can create them with `trimaran certs init` and `trimaran certs node {name} \
                 HOST`",
                path.display()
            ));
        }
        values.extend(flags.map(|flag| (flag, path.display().to_string())));
    }
    values.insert("client-cert-auth", "true".into());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{expand, local_addresses};

    #[test]
    fn address_is_rejected_next_to_a_zoo_cfg() {
        let setting = |name: &str| match name {
            "address" => Some("10.0.0.1".to_owned()),
            "zookeeper-config" => Some("zoo.cfg".to_owned()),
            _ => None,
        };
        assert!(expand(&setting, false).unwrap_err().contains("cannot be combined"));
    }

    fn client_urls(host: &str) -> Result<String, String> {
        let values = expand(&|name| (name == "address").then(|| host.to_owned()), false)?;
        Ok(format!("{} {}", values["advertise-client-urls"], values["listen-client-urls"]))
    }

    #[test]
    fn an_ip_address_is_advertised_and_bound() {
        let urls = client_urls("10.0.0.1").unwrap();
        assert_eq!(urls, "http://10.0.0.1:2379 http://10.0.0.1:2379,http://127.0.0.1:2379");
        assert_eq!(client_urls("::1").unwrap(), "http://[::1]:2379 http://[::1]:2379");
        for bad in ["0.0.0.0", "10.0.0.1:2379", "https://n1"] {
            assert!(client_urls(bad).is_err(), "{bad}");
        }
    }

    /// The resolver accepts short forms of IP addresses, which stand in for names here.
    #[test]
    fn a_name_is_only_bound_at_its_addresses_on_this_machine() {
        assert_eq!(client_urls("127.1").unwrap(), "http://127.1:2379 http://127.0.0.1:2379");
        assert!(local_addresses("192.0.513:2379").unwrap_err().contains("of this machine"));
    }
}
