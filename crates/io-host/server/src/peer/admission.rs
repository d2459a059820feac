//! Checks that a peer's TLS certificate was issued for a node. A valid signature is not enough,
//! because clients may use the same certificate authority.

use crate::auth::probe::Probe;
use crate::transport::certificates::{PeerTls, TlsContexts};
use config::{PeerNames, ServerConfig, is_wildcard};
use std::iter;
use std::time::Duration;
use tls::{Peer, Rejected, Target};
use tokio::time::sleep;
use tracing::error;

/// How often the node tests its own peer certificate. Each test runs both sides of a TLS handshake.
const REHEARSAL_INTERVAL: Duration = Duration::from_secs(5);

/// Checks the certificate against the allowed names or, if there are none, against the hosts in
/// `urls`.
pub(super) fn check<'a>(
    peer: Option<&Peer>,
    tls: &PeerTls,
    mut urls: impl Iterator<Item = &'a Target>,
) -> Result<(), String> {
    check_with(peer, tls, |peer| urls.any(|url| peer.covers(url.host())))
}

/// Checks that the certificate is a valid node certificate, without checking its host names.
pub(super) fn check_kind(peer: Option<&Peer>, tls: &PeerTls) -> Result<(), String> {
    check_with(peer, tls, |_| true)
}

/// Returns true if the certificate is valid for a node at `url`. This implements a
/// [`startup::Credential`].
pub(crate) fn covers(peer: Option<&Peer>, tls: &PeerTls, url: &str) -> bool {
    check_with(peer, tls, |peer| peer.covers(Target::new(url).host())).is_ok()
}

/// Tests the node's peer certificates by connecting to itself in memory at each of its TLS peer
/// URLs, with the same checks as a real connection. Returns the first failure, prefixed with the
/// certificate's path.
pub fn rehearse_peers(config: &ServerConfig) -> Result<(), String> {
    let tls = TlsContexts::load(config).map_err(|why| why.to_string())?.peer;
    let describe = |rejected| {
        let (options, why) = match rejected {
            Rejected::Server(why) => (config.peer_tls.as_ref(), why),
            Rejected::Client(why) => {
                (config.peer_client_tls.as_ref().or(config.peer_tls.as_ref()), why)
            }
        };
        let own = options.and_then(|it| it.files.own.as_ref());
        own.map_or_else(String::new, |it| format!("{}: ", it.certificate.display())) + &why
    };
    let mut urls = config.initial_advertise_peer_urls.clone();
    // Skip wildcard URLs, because the other servers dial this one at its actual address.
    urls.retain(|it| !is_wildcard(it));
    rehearse(&tls, &urls).map_err(describe)
}

/// Periodically tests the node's own peer certificate. The files may be replaced with ones that
/// load but do not work together, which established connections would hide until a node restarts.
pub(crate) async fn keep_rehearsing(probe: Probe) {
    let dispatcher = &probe.dispatcher;
    let is_rejected = &dispatcher.metrics().counted.peer_certificate_rejected;
    while dispatcher.peer_tls.security.is_some() {
        sleep(REHEARSAL_INTERVAL).await;
        let Ok((_, members)) = probe.members().await else { continue };
        let me = dispatcher.header().member_id;
        let Some(own) = members.iter().find(|it| it.id == me) else { continue };
        // After an address change, the metadata briefly still has the old URLs, which the new
        // certificate does not have to cover.
        let Some(urls) = current_urls(&probe, &own.peer_urls) else { continue };
        // Skip wildcard URLs and single-member clusters, because they are never dialled.
        let is_dialled = |url: &&String| members.len() > 1 && !is_wildcard(url);
        let urls = Vec::from_iter(urls.iter().filter(is_dialled).cloned());
        let outcome = rehearse(&dispatcher.peer_tls, &urls);
        let was_rejected = is_rejected.set(outcome.is_err().into()) != 0;
        if let Err(Rejected::Server(why) | Rejected::Client(why)) = outcome
            && !was_rejected
        {
            error!(
                why,
                "this member's own peer certificate failed verification; new peer connections \
                 may fail"
            );
        }
    }
}

/// Returns the peer URLs at which this node is running or waiting to be admitted, or `None` while
/// the metadata is about to record them.
fn current_urls(probe: &Probe, recorded: &[String]) -> Option<Vec<String>> {
    let machine = probe.dispatcher.node_view().starter.machine();
    let recorded = machine.runs_at(recorded).then_some(recorded);
    machine.unrecorded_urls().or(recorded).map(<[_]>::to_vec)
}

fn rehearse(tls: &PeerTls, urls: &[String]) -> Result<(), Rejected> {
    let Some((dials, accepts)) = tls.for_dialling().zip(tls.security.as_deref()) else {
        return Ok(());
    };
    for url in urls.iter().map(|url| Target::new(url)).filter(Target::is_secure) {
        let shown = tls::rehearse(dials, accepts, url.host())?;
        let admit = |peer: Option<Peer>| check(peer.as_ref(), tls, iter::once(&url));
        admit(shown.server).map_err(Rejected::Server)?;
        admit(shown.client).map_err(Rejected::Client)?;
    }
    Ok(())
}

fn check_with(
    peer: Option<&Peer>,
    tls: &PeerTls,
    covers_host: impl FnOnce(&Peer) -> bool,
) -> Result<(), String> {
    // There is no identity to check without TLS, or with auto-generated certificates.
    let Some(peer) = peer else { return Ok(()) };
    let PeerNames { common_names, hosts } = &tls.names;
    if common_names.is_empty() && hosts.is_empty() {
        if !peer.is_for_servers() {
            if !has_own_authority(peer, tls) {
                return Err(describe_certificate(peer)
                    + ", and is a client-only certificate; a peer certificate needs the \
                         extended key usages serverAuth and clientAuth, a name listed in \
                         --peer-cert-allowed-cn, or (if all members use \
                         --peer-client-cert-file) a CA that is not in --trusted-ca-file");
            }
            if peer.certificate().is_some_and(|it| it.hosts.is_empty()) {
                return Ok(());
            }
        }
        return match covers_host(peer) {
            true => Ok(()),
            false => Err(describe_certificate(peer)
                + ", which does not match any known peer URL of that member"),
        };
    }
    let own = peer.certificate().and_then(|certificate| certificate.common_name);
    let named = own.is_some_and(|own| common_names.contains(&own));
    if named || hosts.iter().any(|host| peer.covers(host)) {
        return Ok(());
    }
    Err(describe_certificate(peer) + ", which is not an allowed peer name")
}

/// Returns true if the certificate's CA is used only for peers.
///
/// It is not enough that the client port does not trust the CA, because it may have trusted it in
/// the past. This node must also dial with a client-only certificate itself.
fn has_own_authority(peer: &Peer, tls: &PeerTls) -> bool {
    tls.dialling.as_ref().is_some_and(|dialling| {
        dialling.is_for_clients_only()
            && tls.clients.as_ref().is_none_or(|clients| !clients.has_issued(peer, dialling))
    })
}

fn describe_certificate(peer: &Peer) -> String {
    let certificate = peer.certificate();
    let (name, hosts) = certificate.map(|it| (it.common_name, it.hosts)).unwrap_or_default();
    let hosts = if hosts.is_empty() { "no host".into() } else { hosts.join(", ") };
    format!("the certificate was issued to {:?} for {hosts}", name.unwrap_or_default())
}
