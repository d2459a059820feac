//! Accepts and dials connections, and reloads certificates when their files change.

use crate::certificate::revocations::Revoked;
use crate::certificate::{Certificate, server_name};
use crate::config::files::{FileContents, FilePart};
use crate::config::options::{Loaded, Options, Role};
use crate::connection::handshakes::Handshakes;
use crate::connection::plaintext;
use crate::connection::stream::{Peer, Stream};
use crate::connection::target::Target;
use crate::connection::unix::is_tcp;
use crate::error::{Error, TlsFailure, explained};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};
use tracing::{error, info, warn};

/// How often the files are checked for changes.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// The number of consecutive failures to reload the CRL after which all certificates are rejected.
/// This allows enough time for a file that is still being copied.
const LIST_FAILURES_MAX: u32 = 3;

const UNKNOWN_ISSUER: &str = "this revocation list has no effect, because it was not issued by a trusted CA\n  \
     try: use a revocation list from a trusted CA; if this one was issued by an intermediate \
     CA, add that CA's certificate to the trusted CA file";

/// The active TLS configuration.
#[derive(Debug)]
pub struct Security {
    options: Options,
    read: Mutex<ReloadState>,
    pub(super) loaded: watch::Sender<Arc<Loaded>>,
    /// True if [`Self::keep_fresh`] is running. In that case, dialing does not re-read the files,
    /// because a hung disk would block the caller's thread.
    kept_fresh: AtomicBool,
}

/// The last valid file contents, and the errors from the most recent reload.
struct ReloadState {
    contents: FileContents,
    errors: Vec<(FilePart, String)>,
    /// The number of consecutive reloads that failed to load the CRL.
    list_failures: u32,
}

impl std::fmt::Debug for ReloadState {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("ReloadState").finish_non_exhaustive()
    }
}

/// Accepts a connection, with TLS if `security` is given. The caller must enforce a handshake
/// timeout.
pub async fn accept(security: Option<&Security>, mut socket: TcpStream) -> io::Result<Stream> {
    let Some(security) = security else { return Ok(Stream::Plain(socket)) };
    plaintext::check(&mut socket).await?;
    let mut receiver = security.loaded.subscribe();
    let loaded = Arc::clone(&receiver.borrow_and_update());
    let Some(config) = &loaded.accepts else {
        return Err(fault(
            "cannot accept a TLS connection because no server certificate is configured",
        ));
    };
    let remote = remote_address(&socket)?;
    let accepted = TlsAcceptor::from(Arc::clone(config)).accept(socket).into_fallible();
    match Handshakes::of(security.options.role).run(remote, accepted).await? {
        Ok(stream) => Ok(Stream::secure(TlsStream::Server(stream), receiver)),
        Err((why, mut socket)) => {
            // With TLS 1.3, the client sends its first request before it learns that it was
            // rejected.
            plaintext::close_gracefully(&mut socket).await;
            Err(explained(why))
        }
    }
}

/// Returns the remote IP address, or `None` for a Unix socket. Fails for a TCP socket that has been
/// reset, so that it is not scheduled as if it were a Unix socket.
fn remote_address(socket: &TcpStream) -> io::Result<Option<IpAddr>> {
    is_tcp(socket).then(|| socket.peer_addr().map(|it| it.ip())).transpose()
}

fn fault(text: &str) -> io::Error {
    io::Error::other(TlsFailure(text.into()))
}

/// Dials any URL that [`Target::new`] accepts. `https://` and `unixs://` URLs use TLS.
pub async fn dial(security: Option<&Security>, url: &str) -> io::Result<Stream> {
    dial_target(security, &Target::new(url)).await
}

/// Like [`dial`], but for a URL that is dialed repeatedly. The caller must enforce a timeout.
pub async fn dial_target(security: Option<&Security>, target: &Target) -> io::Result<Stream> {
    let socket = target.connect().await?;
    if !target.is_secure() {
        return Ok(Stream::Plain(socket));
    }
    let security = security
        .ok_or_else(|| fault("the URL requires TLS, but no certificates are configured"))?;
    secure(security, socket, target.host(), None).await
}

/// Starts TLS on an open connection to `host`. If `protocol` is set, it is offered instead of the
/// default ALPN protocols, and an empty string disables ALPN. The caller must enforce a timeout.
pub async fn secure(
    security: &Security,
    socket: TcpStream,
    host: &str,
    protocol: Option<&str>,
) -> io::Result<Stream> {
    if !security.kept_fresh.load(Ordering::Relaxed) {
        security.refresh();
    }
    let mut receiver = security.loaded.subscribe();
    let loaded = Arc::clone(&receiver.borrow_and_update());
    let name =
        server_name(host).ok_or_else(|| fault("the host is not a valid DNS name or IP address"))?;
    let Some(config) = &loaded.dials else {
        return Err(fault("no CA is configured to verify the server's certificate"));
    };
    let own = |name: &str| Vec::from_iter((!name.is_empty()).then(|| name.into()));
    let protocols = protocol.map_or_else(|| config.alpn_protocols.clone(), own);
    let remote = remote_address(&socket)?;
    let dialled = TlsConnector::from(Arc::clone(config)).with_alpn(protocols).connect(name, socket);
    let dialled = Handshakes::of(security.options.role).run(remote, dialled).await?;
    let stream = dialled.map_err(|why| match why.kind() {
        io::ErrorKind::UnexpectedEof => fault(
            "the server closed the connection during the TLS handshake; check whether it \
             listens on http:// instead of https://",
        ),
        _ => explained(why),
    })?;
    Ok(Stream::secure(TlsStream::Client(stream), receiver))
}

/// Returns an error if a CRL file has no effect, because none of the contexts that load it trusts
/// its issuer.
///
/// The contexts are checked together, because one file may be shared by ports with different CAs.
pub fn check_revocation_lists<'a>(
    contexts: impl IntoIterator<Item = &'a Arc<Security>>,
) -> Result<(), Error> {
    let mut is_effective = BTreeMap::<_, bool>::new();
    for security in contexts {
        if let Some(path) = &security.options.files.revoked {
            *is_effective.entry(path).or_default() |= security.loaded.borrow().knows_list_issuer;
        }
    }
    match is_effective.into_iter().find(|(_, it)| !it) {
        Some((path, _)) => Err(Error::content(path, UNKNOWN_ISSUER)),
        None => Ok(()),
    }
}

impl Security {
    /// Loads all files, so that errors surface now instead of at the first connection.
    pub fn new(options: Options) -> Result<Arc<Self>, Error> {
        let contents = options.files.read()?;
        let loaded = watch::Sender::new(Arc::new(options.load(&contents, false)?));
        let read = Mutex::new(ReloadState { contents, errors: Vec::new(), list_failures: 0 });
        Ok(Arc::new(Self { options, read, loaded, kept_fresh: AtomicBool::new(false) }))
    }

    /// Returns the certificates in the trusted CA file, or an empty list if no file is configured.
    #[must_use]
    pub fn authorities(&self) -> Vec<Certificate> {
        if self.options.files.authorities.is_none() {
            return Vec::new();
        }
        let trust = Arc::clone(&self.loaded.borrow().trust);
        trust.authorities.iter().filter_map(|it| Certificate::read(it)).collect()
    }

    /// Returns true if one of this context's trusted CAs issued the peer's certificate. `verifier`
    /// is the context that accepted the connection. Its CAs are used as intermediates, because the
    /// peer may have omitted them from its chain.
    #[must_use]
    pub fn has_issued(&self, peer: &Peer, verifier: &Self) -> bool {
        let chain = [&peer.chain[..], &verifier.loaded.borrow().trust.authorities].concat();
        self.loaded.borrow().trust.has_issued(&chain)
    }

    /// Returns true if this side's certificate chain does not permit server authentication.
    #[must_use]
    pub fn is_for_clients_only(&self) -> bool {
        self.loaded.borrow().own_chain.iter().any(|it| !it.is_for_servers)
    }

    /// Returns the earliest expiry time in this side's certificate chain, in seconds since the Unix
    /// epoch.
    #[must_use]
    pub fn expires(&self) -> Option<i64> {
        self.loaded.borrow().own_chain.iter().map(|it| it.not_after).min()
    }

    /// Returns the earliest expiry time among the trusted CAs, in seconds since the Unix epoch. For
    /// a CA that has been renewed, only its latest certificate counts.
    #[must_use]
    pub fn authority_expires(&self) -> Option<i64> {
        let mut ends = BTreeMap::<String, i64>::new();
        for Certificate { subject, not_after, .. } in self.authorities() {
            ends.entry(subject).and_modify(|end| *end = not_after.max(*end)).or_insert(not_after);
        }
        ends.into_values().min()
    }

    /// Returns true if all certificates are being rejected because the CRL cannot be loaded.
    #[must_use]
    pub fn rejects_all(&self) -> bool {
        self.read.lock().list_failures >= LIST_FAILURES_MAX
    }

    /// Summarizes the revocation lists in use. Returns `None` if no CA is configured, in which case
    /// certificates are not verified against one.
    #[must_use]
    pub fn revoked(&self, hash: fn(&[u8]) -> u64) -> Option<Revoked> {
        self.options.files.authorities.as_ref()?;
        Some(self.loaded.borrow().trust.revocations.summary(hash))
    }

    /// Returns whether the last reload failed, for each of `certificate`, `crl` and `ca`.
    #[must_use]
    pub fn reload_failures(&self) -> [(&'static str, bool); 3] {
        let state = self.read.lock();
        FilePart::ALL.map(|part| (part.name(), state.errors.iter().any(|(it, _)| *it == part)))
    }

    /// Returns the number of handshakes in this process that have the same [`Role`] and are waiting
    /// for a thread.
    #[must_use]
    pub fn handshakes_waiting(&self) -> usize {
        Handshakes::of(self.options.role).waiting()
    }

    /// Polls the files forever, and reloads them whenever they change.
    pub async fn keep_fresh(self: Arc<Self>) {
        self.kept_fresh.store(true, Ordering::Relaxed);
        loop {
            tokio::time::sleep(RELOAD_INTERVAL).await;
            let security = Arc::clone(&self);
            let _ = tokio::task::spawn_blocking(move || security.refresh()).await;
        }
    }

    /// Loads `contents` after `part` has changed. A CRL from an unrelated CA is not allowed to
    /// replace a working CRL, because that would undo every revocation.
    fn load_changed(&self, part: FilePart, contents: &FileContents) -> Result<Loaded, Error> {
        let loaded = self.options.load(contents, false)?;
        let was_known = self.loaded.borrow().knows_list_issuer;
        if part == FilePart::Revocations
            && was_known
            && !loaded.knows_list_issuer
            && let Some(path) = &self.options.files.revoked
            && !self.matches_new_authorities(contents)
        {
            return Err(Error::content(path, UNKNOWN_ISSUER));
        }
        Ok(loaded)
    }

    /// Returns true if the CRL matches the CA file currently on disk. The CA file is reloaded after
    /// the CRL, and both may have been replaced at the same time.
    fn matches_new_authorities(&self, contents: &FileContents) -> bool {
        let both = self.options.files.read_part(FilePart::Authorities, contents.clone());
        both.and_then(|it| self.options.load(&it, false)).is_ok_and(|it| it.knows_list_issuer)
    }

    /// Reloads each part independently. A part that fails to load keeps its previous contents, so
    /// it cannot delay a revocation. No lock is held while reading files.
    fn refresh(&self) {
        let (before, failures_before) = {
            let state = self.read.lock();
            (state.contents.clone(), state.list_failures)
        };
        let mut contents = before.clone();
        let mut loaded = None;
        let mut errors = Vec::new();
        let mut list_failures = 0;
        for part in FilePart::ALL {
            let reloaded = self.options.files.read_part(part, contents.clone()).and_then(|next| {
                if next != contents {
                    loaded = Some(self.load_changed(part, &next)?);
                    contents = next;
                }
                Ok(())
            });
            let Err(why) = reloaded else { continue };
            errors.push((part, why.to_string()));
            if part == FilePart::Revocations {
                list_failures = failures_before.saturating_add(1);
                // Skip the CA file. Loading a new CA without its CRL would accept revoked
                // certificates.
                break;
            }
        }
        let is_unusable = list_failures >= LIST_FAILURES_MAX;
        let has_flipped = is_unusable != (failures_before >= LIST_FAILURES_MAX);
        if has_flipped || is_unusable && loaded.is_some() {
            // These contents have been loaded successfully before.
            loaded = self.options.load(&contents, is_unusable).ok();
        }
        let mut state = self.read.lock();
        if state.contents != before {
            // A concurrent reload finished first.
            return;
        }
        for (part, why) in errors.iter().filter(|error| !state.errors.contains(error)) {
            warn!(file = part.name(), %why, "failed to reload a TLS file; keeping the previous version");
        }
        *state = ReloadState { contents, errors, list_failures };
        let Some(loaded) = loaded else { return };
        self.loaded.send_replace(Arc::new(loaded));
        let of = if self.options.role == Role::Peer { "peers" } else { "clients" };
        if is_unusable {
            error!(
                of,
                "failed to load the revocation list; rejecting all certificates until it is \
                 replaced"
            );
        } else {
            info!(of, "reloaded TLS certificates");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::files::{Files, KeyPair};
    use crate::connection::handshakes::tests::occupy;
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn a_socket_that_was_reset_is_not_taken_for_a_unix_socket() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        drop(listener);
        socket.peek(&mut [0]).await.unwrap_err();
        remote_address(&socket).unwrap_err();
    }

    /// Regression test: certificate chains used to be verified on the same threads that handle peer
    /// traffic.
    #[tokio::test]
    async fn both_sides_of_a_handshake_wait_for_the_threads_of_their_role() {
        let issued = rcgen::generate_simple_self_signed([]).unwrap();
        let file = std::env::temp_dir().join(format!("trimaran-tls-{}.pem", std::process::id()));
        std::fs::write(&file, issued.cert.pem() + &issued.signing_key.serialize_pem()).unwrap();
        let own = Some(KeyPair { certificate: file.clone(), key: file.clone() });
        let files = Files { own, ..Files::default() };
        let load =
            |role| Security::new(Options { files: files.clone(), role, ..Options::default() });
        let server = load(Role::Server { client_certificates: false }).unwrap();
        let client = load(Role::UnverifiedPeer).unwrap();
        std::fs::remove_file(file).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("https://{}", listener.local_addr().unwrap());
        for side in [&server, &client] {
            let busy = occupy(Handshakes::of(side.options.role), "127.0.0.1");
            let accepted = async { accept(Some(&server), listener.accept().await?.0).await };
            let mut both =
                Box::pin(async { tokio::try_join!(dial(Some(&client), &url), accepted) });
            while side.handshakes_waiting() == 0 {
                tokio::select! {
                    _ = &mut both => panic!("the handshake ran on the caller's thread"),
                    () = tokio::task::yield_now() => {}
                }
            }
            drop(busy);
            both.await.unwrap();
        }
    }
}
