//! Accepts and dials connections, and reloads certificates when their files change.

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

/// After so many reloads in a row without a usable revocation list, no certificate is accepted. A file that is only
/// being copied is complete before that.
const LIST_FAILURES_MAX: u32 = 3;

const UNKNOWN_ISSUER: &str = "this revocation list has no effect, because no trusted CA issued it\n  \
    try: use the list of a trusted CA; if an intermediate CA issued this one, add that CA's certificate to the trusted file";

/// The active TLS configuration.
#[derive(Debug)]
pub struct Security {
    options: Options,
    read: Mutex<ReloadState>,
    pub(super) loaded: watch::Sender<Arc<Loaded>>,
    /// Whether [`Self::keep_fresh`] runs. A dial then reads no file, because a hung disk would block its thread.
    kept_fresh: AtomicBool,
}

/// The last usable file contents, and the errors of the last reload.
struct ReloadState {
    contents: FileContents,
    errors: Vec<(FilePart, String)>,
    /// Reloads in a row that found no usable revocation list.
    list_failures: u32,
}

impl std::fmt::Debug for ReloadState {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("ReloadState").finish_non_exhaustive()
    }
}

/// Accepts a connection, with TLS if `security` is given. The caller must enforce a handshake timeout.
pub async fn accept(security: Option<&Security>, mut socket: TcpStream) -> io::Result<Stream> {
    let Some(security) = security else { return Ok(Stream::Plain(socket)) };
    plaintext::check(&mut socket).await?;
    let mut receiver = security.loaded.subscribe();
    let loaded = Arc::clone(&receiver.borrow_and_update());
    let Some(config) = &loaded.accepts else {
        return Err(fault("there is no certificate to accept with"));
    };
    let remote = remote_address(&socket)?;
    let accepted = TlsAcceptor::from(Arc::clone(config)).accept(socket).into_fallible();
    match Handshakes::of(security.options.role).run(remote, accepted).await? {
        Ok(stream) => Ok(Stream::secure(TlsStream::Server(stream), receiver)),
        Err((why, mut socket)) => {
            // Under TLS 1.3 the client sends its first request before it learns that it is rejected.
            plaintext::close_gracefully(&mut socket).await;
            Err(explained(why))
        }
    }
}

/// `None` for a Unix socket. Fails for a TCP socket that was reset, which must not get the share of those.
fn remote_address(socket: &TcpStream) -> io::Result<Option<IpAddr>> {
    is_tcp(socket).then(|| socket.peer_addr().map(|it| it.ip())).transpose()
}

fn fault(text: &str) -> io::Error {
    io::Error::other(TlsFailure(text.into()))
}

/// Dials a URL that [`Target::new`] takes; `https://` and `unixs://` with TLS.
pub async fn dial(security: Option<&Security>, url: &str) -> io::Result<Stream> {
    dial_target(security, &Target::new(url)).await
}

/// Like [`dial`], for a URL that is dialled more than once. The caller must enforce a timeout.
pub async fn dial_target(security: Option<&Security>, target: &Target) -> io::Result<Stream> {
    let socket = target.connect().await?;
    if !target.is_secure() {
        return Ok(Stream::Plain(socket));
    }
    let security =
        security.ok_or_else(|| fault("it needs TLS, and there are no certificates for it"))?;
    secure(security, socket, target.host(), None).await
}

/// Begins TLS on a connection to `host`. `protocol` is offered in place of the usual ALPN protocols; an empty one offers
/// none. The caller must enforce a timeout.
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
    let name = server_name(host).ok_or_else(|| fault("its host is no name and no address"))?;
    let Some(config) = &loaded.dials else {
        return Err(fault("there are no authorities to check its certificate with"));
    };
    let own = |name: &str| Vec::from_iter((!name.is_empty()).then(|| name.into()));
    let protocols = protocol.map_or_else(|| config.alpn_protocols.clone(), own);
    let remote = remote_address(&socket)?;
    let dialled = TlsConnector::from(Arc::clone(config)).with_alpn(protocols).connect(name, socket);
    let dialled = Handshakes::of(security.options.role).run(remote, dialled).await?;
    let stream = dialled.map_err(|why| match why.kind() {
        io::ErrorKind::UnexpectedEof => fault("it hung up on TLS: is it listened on with http://?"),
        _ => explained(why),
    })?;
    Ok(Stream::secure(TlsStream::Client(stream), receiver))
}

/// Fails if a revocation list could revoke nothing, because it comes from a CA that is unknown to every context that loads it.
///
/// The contexts are judged together because one file may serve ports with different CAs.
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

    /// The authorities that are trusted, if a file names them.
    #[must_use]
    pub fn authorities(&self) -> Vec<Certificate> {
        if self.options.files.authorities.is_none() {
            return Vec::new();
        }
        let trust = Arc::clone(&self.loaded.borrow().trust);
        trust.authorities.iter().filter_map(|it| Certificate::read(it)).collect()
    }

    /// Whether one of those authorities has issued the certificate of the other side of a connection. The authorities of
    /// `verifier`, which has accepted it, count as intermediates: the other side need not have sent those.
    #[must_use]
    pub fn has_issued(&self, peer: &Peer, verifier: &Self) -> bool {
        let chain = [&peer.chain[..], &verifier.loaded.borrow().trust.authorities].concat();
        self.loaded.borrow().trust.has_issued(&chain)
    }

    /// Whether this side has a certificate that no server could present.
    #[must_use]
    pub fn is_for_clients_only(&self) -> bool {
        self.loaded.borrow().own_chain.iter().any(|it| !it.is_for_servers)
    }

    /// The earliest expiry in this side's certificate chain, in seconds since 1970.
    #[must_use]
    pub fn expires(&self) -> Option<i64> {
        self.loaded.borrow().own_chain.iter().map(|it| it.not_after).min()
    }

    /// When the first of the trusted CAs expires, in seconds since 1970. Of one that was renewed, the last certificate counts.
    #[must_use]
    pub fn authority_expires(&self) -> Option<i64> {
        let mut ends = BTreeMap::<String, i64>::new();
        for Certificate { subject, not_after, .. } in self.authorities() {
            ends.entry(subject).and_modify(|end| *end = not_after.max(*end)).or_insert(not_after);
        }
        ends.into_values().min()
    }

    /// Whether every certificate is refused, because the revocation list cannot be loaded.
    #[must_use]
    pub fn refuses_all(&self) -> bool {
        self.read.lock().list_failures >= LIST_FAILURES_MAX
    }

    /// For the files `certificate`, `crl` and `ca`: whether their last reload failed.
    #[must_use]
    pub fn reload_failures(&self) -> [(&'static str, bool); 3] {
        let state = self.read.lock();
        FilePart::ALL.map(|part| (part.name(), state.errors.iter().any(|(it, _)| *it == part)))
    }

    /// How many handshakes of this process, in the same [`Role`], wait for a thread.
    #[must_use]
    pub fn handshakes_waiting(&self) -> usize {
        Handshakes::of(self.options.role).waiting()
    }

    /// Reads the files again whenever they change.
    pub async fn keep_fresh(self: Arc<Self>) {
        self.kept_fresh.store(true, Ordering::Relaxed);
        loop {
            tokio::time::sleep(RELOAD_INTERVAL).await;
            let security = Arc::clone(&self);
            let _ = tokio::task::spawn_blocking(move || security.refresh()).await;
        }
    }

    /// Loads `contents`, in which `part` has changed. The list of an unrelated CA must not replace a working one, because that
    /// would undo every revocation.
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

    /// Whether the list fits the CA file on disk, which is reloaded after it and may have been replaced at the same time.
    fn matches_new_authorities(&self, contents: &FileContents) -> bool {
        let both = self.options.files.read_part(FilePart::Authorities, contents.clone());
        both.and_then(|it| self.options.load(&it, false)).is_ok_and(|it| it.knows_list_issuer)
    }

    /// Reloads each part by itself. An unusable one keeps its previous contents, so it does not hold back a
    /// revocation. No lock is held while a file is read.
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
                // A new CA without its list would accept revoked certificates.
                break;
            }
        }
        let is_unusable = list_failures >= LIST_FAILURES_MAX;
        let has_flipped = is_unusable != (failures_before >= LIST_FAILURES_MAX);
        if has_flipped || is_unusable && loaded.is_some() {
            // These contents have been loaded before.
            loaded = self.options.load(&contents, is_unusable).ok();
        }
        let mut state = self.read.lock();
        if state.contents != before {
            // A concurrent reload was faster.
            return;
        }
        for (part, why) in errors.iter().filter(|error| !state.errors.contains(error)) {
            warn!(file = part.name(), %why, "cannot load a changed TLS file; keeping the previous one");
        }
        *state = ReloadState { contents, errors, list_failures };
        let Some(loaded) = loaded else { return };
        self.loaded.send_replace(Arc::new(loaded));
        let of = if self.options.role == Role::Peer { "peers" } else { "clients" };
        if is_unusable {
            error!(
                of,
                "the revocation list cannot be loaded: all certificates are refused until it is replaced"
            );
        } else {
            info!(of, "reloaded the changed certificates");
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

    /// Chains were verified on the threads that also carry the peers.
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
