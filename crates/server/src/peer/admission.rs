//! Checks that a peer's TLS certificate was issued for a node. A valid signature is not enough, because clients may
//! use the same certificate authority.

use crate::config::PeerNames;
use tls::{Peer, Target};

/// Checks the certificate against `names` or, if there are none, against the hosts in `urls`.
pub(super) fn check<'a>(
    peer: Option<&Peer>,
    names: &PeerNames,
    mut urls: impl Iterator<Item = &'a Target>,
) -> Result<(), String> {
    // Without TLS there is no certificate.
    let Some(peer) = peer else { return Ok(()) };
    // A node shows one certificate in both directions. One for clients only is not a node's, whatever it names.
    if !peer.is_for_servers() {
        return Err(describe_certificate(peer)
            + ", and is for clients only: a node's has the extended key usages serverAuth and clientAuth");
    }
    let PeerNames { common_names, hosts } = names;
    if common_names.is_empty() && hosts.is_empty() {
        return match urls.any(|url| peer.covers(url.host())) {
            true => Ok(()),
            false => {
                Err(describe_certificate(peer) + ", and covers no host in that node's peer URLs")
            }
        };
    }
    let own = peer.certificate().and_then(|certificate| certificate.common_name);
    let named = own.is_some_and(|own| common_names.contains(&own));
    if named || hosts.iter().any(|host| peer.covers(host)) {
        return Ok(());
    }
    Err(describe_certificate(peer) + ", which is not an allowed peer name")
}

fn describe_certificate(peer: &Peer) -> String {
    let certificate = peer.certificate();
    let (name, hosts) = certificate.map(|it| (it.common_name, it.hosts)).unwrap_or_default();
    let hosts = if hosts.is_empty() { "no host".into() } else { hosts.join(", ") };
    format!("its certificate was issued to {:?}, for {hosts}", name.unwrap_or_default())
}
