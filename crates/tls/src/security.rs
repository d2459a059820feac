//! Accepts and dials connections, and reloads certificates when their files change.

use crate::certificate::{Certificate, server_name};
use crate::error::{Error, TlsFailure, explained};
use crate::files::{FileContents, FilePart};
use crate::options::{Loaded, Options};
use crate::plaintext;
use crate::stream::Stream;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};
use tracing::{info, warn};

/// How often the files are checked for changes.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// The active TLS configuration.
#[derive(Debug)]
pub struct Security {
    options: Options,
    read: Mutex<ReloadState>,
    loaded: watch::Sender<Arc<Loaded>>,
    /// Whether [`Self::keep_fresh`] runs. A dial then reads no file, because a hung disk would block its thread.
    kept_fresh: AtomicBool,
}

/// The last usable file contents, and the errors of the last reload.
struct ReloadState {
    contents: FileContents,
    errors: Vec<String>,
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
    let Some((config, _)) = &loaded.accepts else {
        return Err(io::Error::other(TlsFailure("there is no certificate to accept with".into())));
    };
    match TlsAcceptor::from(Arc::clone(config)).accept(socket).into_fallible().await {
        Ok(stream) => Ok(Stream::secure(TlsStream::Server(stream), None, receiver)),
        Err((why, mut socket)) => {
            // Under TLS 1.3 the client sends its first request before it learns that it is rejected.
            plaintext::close_gracefully(&mut socket).await;
            Err(explained(why))
        }
    }
}

/// Dials `http://host:port` or `https://host:port`, the latter with TLS.
pub async fn dial(security: Option<&Security>, url: &str) -> io::Result<Stream> {
    let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
    let address = rest.split_once('/').map_or(rest, |(address, _)| address);
    let fault = |text: &str| io::Error::other(TlsFailure(text.into()));
    let socket = TcpStream::connect(address).await?;
    socket.set_nodelay(true)?;
    if scheme != "https" {
        return Ok(Stream::Plain(socket));
    }
    let security =
        security.ok_or_else(|| fault("it needs TLS, and there are no certificates for it"))?;
    if !security.kept_fresh.load(Ordering::Relaxed) {
        security.refresh();
    }
    let mut receiver = security.loaded.subscribe();
    let loaded = Arc::clone(&receiver.borrow_and_update());
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let name = server_name(host).ok_or_else(|| fault("its host is no name and no address"))?;
    let Some((config, _)) = &loaded.dials else {
        return Err(fault("there are no authorities to check its certificate with"));
    };
    let dialled = TlsConnector::from(Arc::clone(config)).connect(name.clone(), socket);
    let stream = dialled.await.map_err(|why| match why.kind() {
        io::ErrorKind::UnexpectedEof => fault("it hung up on TLS: is it listened on with http://?"),
        _ => explained(why),
    })?;
    Ok(Stream::secure(TlsStream::Client(stream), Some(name), receiver))
}

impl Security {
    /// Loads all files, so that errors surface now instead of at the first connection.
    pub fn new(options: Options) -> Result<Arc<Self>, Error> {
        let contents = options.files.read()?;
        let loaded = watch::Sender::new(Arc::new(options.load(&contents)?));
        let read = Mutex::new(ReloadState { contents, errors: Vec::new() });
        Ok(Arc::new(Self { options, read, loaded, kept_fresh: AtomicBool::new(false) }))
    }

    /// The authorities that are trusted, if a file names them.
    #[must_use]
    pub fn authorities(&self) -> Vec<Certificate> {
        let read = self.state();
        read.contents.authorities.as_deref().map(Certificate::read_pem).unwrap_or_default()
    }

    /// The earliest expiry in this side's certificate chain, in seconds since 1970.
    #[must_use]
    pub fn expires(&self) -> Option<i64> {
        let read = self.state();
        let (chain, _) = self.options.files.own(&read.contents).ok()??;
        chain.iter().filter_map(|it| Some(Certificate::read(it)?.not_after)).min()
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

    /// Reloads the key pair, and separately the CAs with their revocation lists. An unusable part keeps its previous
    /// contents, so a half-replaced key pair does not hold back a revocation. No lock is held while a file is read.
    fn refresh(&self) {
        let before = self.state().contents.clone();
        let (mut contents, mut loaded, mut errors) = (before.clone(), None, Vec::new());
        for part in FilePart::ALL {
            let reloaded = self.options.files.read_part(part, contents.clone()).and_then(|next| {
                if next != contents {
                    (loaded, contents) = (Some(self.options.load(&next)?), next);
                }
                Ok(())
            });
            errors.extend(reloaded.err().map(|why| why.to_string()));
        }
        let mut state = self.state();
        if state.contents != before {
            // A concurrent reload was faster.
            return;
        }
        for why in errors.iter().filter(|why| !state.errors.contains(why)) {
            warn!(%why, "cannot load the changed certificates; keeping the previous ones");
        }
        *state = ReloadState { contents, errors };
        if let Some(loaded) = loaded {
            self.loaded.send_replace(Arc::new(loaded));
            info!(role = ?self.options.role, "reloaded the changed certificates");
        }
    }

    fn state(&self) -> MutexGuard<'_, ReloadState> {
        self.read.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
