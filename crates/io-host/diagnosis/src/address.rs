//! Helpers for member URLs and endpoints.

use crate::text::quote;

/// Returns the `host:port` part of a URL.
pub fn address_of(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, address)| address).trim_end_matches('/')
}

/// Returns true if the address is a loopback address or a Unix socket. The scheme is optional.
pub fn is_loopback(address: &str) -> bool {
    if address.starts_with("unix://") || address.starts_with("unixs://") {
        return true;
    }
    let address = address_of(address);
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    host == "localhost" || host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

/// Returns a command that joins a new node to the cluster through `endpoint`. Unless the cluster is
/// local, the command includes placeholders for the new node's address, which the existing members
/// must be able to reach.
pub fn joining(endpoint: &str) -> String {
    let start = format!("trimaran server --name NAME --join {}", quote(endpoint));
    if endpoint.starts_with("https://") {
        return format!(
            "{start} --listen-client-urls https://ADDRESS:2379 --listen-peer-urls \
             https://ADDRESS:2380, plus the same kind of certificates as the other members; if \
             authentication is enabled, also pass the current root password with \
             --root-password-file"
        );
    }
    match is_loopback(endpoint) {
        true => format!(
            "{start} --listen-client-urls http://127.0.0.1:12379 --listen-peer-urls \
             http://127.0.0.1:12380"
        ),
        false => format!(
            "{start} --insecure --listen-client-urls http://ADDRESS:2379,http://127.0.0.1:2379 \
             --listen-peer-urls http://ADDRESS:2380"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_addresses_are_recognized() {
        for url in ["http://localhost:1", "127.0.0.1:1", "http://127.9.9.9:1", "http://[::1]:1/"] {
            assert!(is_loopback(url), "{url}");
        }
        for url in
            ["http://10.0.0.1:1", "http://localhost.example:1", "1.127.0.0:1", "127.example:1"]
        {
            assert!(!is_loopback(url), "{url}");
        }
    }
}
