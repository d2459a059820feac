//! Interprets the URLs and endpoints of members.

/// The host and port of a URL.
pub fn address_of(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, address)| address).trim_end_matches('/')
}

/// Whether an address, with or without a scheme, is a loopback address or a Unix socket.
pub fn is_loopback(address: &str) -> bool {
    if address.starts_with("unix://") || address.starts_with("unixs://") {
        return true;
    }
    let address = address_of(address);
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    host == "localhost" || host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

/// The command that joins a new node through `endpoint`. A node on another machine must give its own address, so that
/// the members can reach it.
pub fn joining(endpoint: &str) -> String {
    let start = format!("trimaran server --name NAME --join {endpoint}");
    if endpoint.starts_with("https://") {
        return format!(
            "{start} --listen-client-urls https://ADDRESS:2379 --listen-peer-urls https://ADDRESS:2380, and \
             certificates like those of the other nodes; if the cluster has users, also --root-password-file with \
             the current password of root"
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
