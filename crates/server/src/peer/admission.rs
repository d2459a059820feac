//! Checks that a peer's TLS certificate was issued for a node. A valid signature is not enough, because clients may
//! use the same certificate authority.

use crate::config::PeerNames;
use tls::Peer;

/// Checks the certificate against `names` or, if there are none, against the hosts in `urls`.
pub(super) fn check<'a>(
    peer: Option<&Peer>,
    names: &PeerNames,
    mut urls: impl Iterator<Item = &'a str>,
) -> Result<(), String> {
    // Without TLS there is no certificate.
    let Some(peer) = peer else { return Ok(()) };
    let PeerNames { common_names, hosts } = names;
    if common_names.is_empty() && hosts.is_empty() {
        return match urls.any(|url| peer.covers(host_of(url))) {
            true => Ok(()),
            false => Err(describe_certificate(peer)
                + ", and for no host at which the cluster reaches that node"),
        };
    }
    let own = peer.certificate().and_then(|certificate| certificate.common_name);
    let named = own.is_some_and(|own| common_names.contains(&own));
    if named || hosts.iter().any(|host| peer.covers(host)) {
        return Ok(());
    }
    Err(describe_certificate(peer) + ", which is none of the names that peers may have")
}

fn describe_certificate(peer: &Peer) -> String {
    let certificate = peer.certificate();
    let (name, hosts) = certificate.map(|it| (it.common_name, it.hosts)).unwrap_or_default();
    let hosts = if hosts.is_empty() { "no host".into() } else { hosts.join(", ") };
    format!("its certificate is that of {:?}, for {hosts}", name.unwrap_or_default())
}

/// The host of a URL, without its port.
fn host_of(url: &str) -> &str {
    let address = url.split_once("://").map_or(url, |(_, address)| address);
    let address = address.split_once('/').map_or(address, |(address, _)| address);
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_host_of_a_url_is_found() {
        for url in ["http://a:1", "https://a:1/", "a:1", "http://a:1/x/y"] {
            assert_eq!(super::host_of(url), "a");
        }
        assert_eq!(super::host_of("https://[::1]:2380"), "[::1]");
    }
}
