//! Checks that a peer's TLS certificate was issued for a node. A valid signature is not enough, because clients may
//! use the same certificate authority.

use crate::auth::probe::Probe;
use crate::transport::certificates::{PeerTls, TlsContexts};
use config::{PeerNames, ServerConfig, is_wildcard};
use std::iter;
use std::time::Duration;
use tls::{Peer, Refused, Target};
use tokio::time::sleep;
use tracing::error;

/// A rehearsal costs both sides of a TLS handshake.
const REHEARSAL_INTERVAL: Duration = Duration::from_secs(5);

/// Checks the certificate against the allowed names or, if there are none, against the hosts in `urls`.
pub(super) fn check<'a>(
    peer: Option<&Peer>,
    tls: &PeerTls,
    mut urls: impl Iterator<Item = &'a Target>,
) -> Result<(), String> {
    check_with(peer, tls, |peer| urls.any(|url| peer.covers(url.host())))
}

/// Checks that the certificate could be that of a node, at whatever host.
pub(super) fn check_kind(peer: Option<&Peer>, tls: &PeerTls) -> Result<(), String> {
    check_with(peer, tls, |_| true)
}

/// Whether it is that of a node at this URL: a [`startup::Credential`].
pub(crate) fn covers(peer: Option<&Peer>, tls: &PeerTls, url: &str) -> bool {
    check_with(peer, tls, |peer| peer.covers(Target::new(url).host())).is_ok()
}

/// Lets the node dial itself in memory at each of its secure peer URLs, with the checks of a real connection. Returns
/// the first refusal, which names its file.
pub fn rehearse_peers(config: &ServerConfig) -> Result<(), String> {
    let tls = TlsContexts::load(config).map_err(|why| why.to_string())?.peer;
    let describe = |refused| {
        let (options, why) = match refused {
            Refused::Server(why) => (config.peer_tls.as_ref(), why),
            Refused::Client(why) => {
                (config.peer_client_tls.as_ref().or(config.peer_tls.as_ref()), why)
            }
        };
        let own = options.and_then(|it| it.files.own.as_ref());
        own.map_or_else(String::new, |it| format!("{}: ", it.certificate.display())) + &why
    };
    let mut urls = config.initial_advertise_peer_urls.clone();
    // The other servers have this one's address, and dial no wildcard.
    urls.retain(|it| !is_wildcard(it));
    rehearse(&tls, &urls).map_err(describe)
}

/// Repeats the rehearsal while the node runs. Its files may be replaced by ones that load and do not fit each other, and
/// the open links would hide that until the next restart of a node.
pub(crate) async fn keep_rehearsing(probe: Probe) {
    let dispatcher = &probe.dispatcher;
    let is_refused = &dispatcher.metrics().counted.peer_certificate_refused;
    while dispatcher.peer_tls.security.is_some() {
        sleep(REHEARSAL_INTERVAL).await;
        let Ok((_, members)) = probe.members().await else { continue };
        let me = dispatcher.header().member_id;
        let Some(own) = members.iter().find(|it| it.id == me) else { continue };
        // After a move, the metadata has the old URLs for a while. The new certificate need not cover those.
        let Some(urls) = current_urls(&probe, &own.peer_urls) else { continue };
        // Nobody dials a member that is alone, or a wildcard.
        let is_dialled = |url: &&String| members.len() > 1 && !is_wildcard(url);
        let urls = Vec::from_iter(urls.iter().filter(is_dialled).cloned());
        let outcome = rehearse(&dispatcher.peer_tls, &urls);
        let was_refused = is_refused.set(outcome.is_err().into()) != 0;
        if let Err(Refused::Server(why) | Refused::Client(why)) = outcome
            && !was_refused
        {
            error!(
                why,
                "this node does not accept its own peer certificate; new connections between nodes may fail"
            );
        }
    }
}

/// The peer URLs at which this node runs or waits to be admitted; `None` while the metadata is about to record them.
fn current_urls(probe: &Probe, recorded: &[String]) -> Option<Vec<String>> {
    let machine = probe.dispatcher.node_view().starter.machine();
    let recorded = machine.runs_at(recorded).then_some(recorded);
    machine.unrecorded_urls().or(recorded).map(<[_]>::to_vec)
}

fn rehearse(tls: &PeerTls, urls: &[String]) -> Result<(), Refused> {
    let Some((dials, accepts)) = tls.for_dialling().zip(tls.security.as_deref()) else {
        return Ok(());
    };
    for url in urls.iter().map(|url| Target::new(url)).filter(Target::is_secure) {
        let shown = tls::rehearse(dials, accepts, url.host())?;
        let admit = |peer: Option<Peer>| check(peer.as_ref(), tls, iter::once(&url));
        admit(shown.server).map_err(Refused::Server)?;
        admit(shown.client).map_err(Refused::Client)?;
    }
    Ok(())
}

fn check_with(
    peer: Option<&Peer>,
    tls: &PeerTls,
    covers_host: impl FnOnce(&Peer) -> bool,
) -> Result<(), String> {
    // Without TLS, and with generated certificates, there is no identity.
    let Some(peer) = peer else { return Ok(()) };
    let PeerNames { common_names, hosts } = &tls.names;
    if common_names.is_empty() && hosts.is_empty() {
        if !peer.is_for_servers() {
            if !has_own_authority(peer, tls) {
                return Err(describe_certificate(peer)
                    + ", and is for clients only: a node's has the extended key usages serverAuth and clientAuth, \
                       a name in --peer-cert-allowed-cn, or, if all nodes have --peer-client-cert-file, a CA that \
                       --trusted-ca-file does not have");
            }
            if peer.certificate().is_some_and(|it| it.hosts.is_empty()) {
                return Ok(());
            }
        }
        return match covers_host(peer) {
            true => Ok(()),
            false => Err(describe_certificate(peer)
                + ", and covers no host in the peer URLs that are known for that node"),
        };
    }
    let own = peer.certificate().and_then(|certificate| certificate.common_name);
    let named = own.is_some_and(|own| common_names.contains(&own));
    if named || hosts.iter().any(|host| peer.covers(host)) {
        return Ok(());
    }
    Err(describe_certificate(peer) + ", which is not an allowed peer name")
}

/// Whether the CA of this certificate serves only peers. That the client port does not trust it is not enough: it may have
/// until yesterday. This node must itself dial with such a certificate.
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
    format!("its certificate was issued to {:?}, for {hosts}", name.unwrap_or_default())
}
