//! Serves the ZooKeeper four-letter words: authorizes the caller and collects the data for the
//! response.

use super::service::Service;
use crate::auth::service::zookeeper::{RootView, report};
use crate::transport::identity::Origin;
use api::zookeeper::{Report, Settings, is_restricted_word, respond_to_word, word_in};
use ingress::task;
use std::path::Path;
use tls::Stream;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Maximum number of connections, sessions and ephemeral znodes listed in a response.
const LISTED_MAX: usize = 10_000;

/// Maximum total memory of the watches listed in a response. This allows about 10,000 watches with
/// short paths.
const WATCH_BYTES_MAX: usize = 2 << 20;

/// Responds to a four-letter word received on `port`, and closes the connection.
pub(super) async fn respond(
    stream: Stream,
    word: &str,
    origin: &Origin,
    port: u16,
    service: &Service,
) -> Option<()> {
    let dispatcher = &service.dispatcher;
    let settings = &service.settings;
    let text = if !settings.responds(word) || matches!(word, "ruok" | "envi") {
        respond_to_word(word, settings, &Report::default())
    } else if !is_restricted_word(word) {
        respond_to_word(word, settings, &Report { port, ..execute(word, service, None).await })
    } else if let Some(root) = RootView::of(dispatcher, origin, word).await {
        respond_to_word(
            word,
            settings,
            &Report { port, ..execute(word, service, Some(root)).await },
        )
    } else {
        format!(
            "{word} is not executed because it requires the client certificate of a user with \
             the root role.\n"
        )
    };
    finish(stream, &text).await
}

/// Responds to a four-letter word before the lane has started. Any other connection is closed. The
/// caller must enforce a timeout.
pub(crate) async fn respond_without_lane(mut stream: Stream, settings: &Settings) -> Option<()> {
    let mut prefix = [0; 4];
    stream.read_exact(&mut prefix).await.ok()?;
    finish(stream, &respond_to_word(word_in(&prefix)?, settings, &Report::default())).await
}

async fn finish(mut stream: Stream, text: &str) -> Option<()> {
    stream.write_all(text.as_bytes()).await.ok()?;
    stream.shutdown().await.ok()?;
    // Drain trailing bytes such as a newline, because closing a socket with unread data resets the
    // connection.
    stream.read(&mut [0; 64]).await.ok().map(drop)
}

/// Executes a four-letter word and collects its report. `root` is set for the restricted words.
async fn execute(word: &str, service: &Service, root: Option<RootView<'_>>) -> Report {
    let dispatcher = &service.dispatcher;
    let meters = &dispatcher.metrics().zookeeper;
    // Monitoring tools send `stat` without credentials, so it only lists clients if `cons` would
    // reveal them to anyone.
    let is_public = service.settings.responds("cons") && !dispatcher.gate.requires_users();
    let clients_max = if word == "cons" || (word == "stat" && is_public) { LISTED_MAX } else { 0 };
    // Ignore errors. Without the keyspace, the report shows that the node is not serving requests.
    let _ = service.setup.prepare(None).await;
    let mut report = report(dispatcher, clients_max).await;
    match (word, root) {
        ("crst", Some(_)) => meters.reset_clients(),
        ("srst", Some(_)) => meters.reset_node(),
        ("dump", Some(root)) => report.sessions = root.sessions(LISTED_MAX).await,
        ("wchc" | "wchp", Some(root)) => report.watches = root.watches(WATCH_BYTES_MAX).await,
        ("dirs", _) => {
            let directory = meters.files.clone();
            report.disk_bytes = task::blocking(move || sizes(&directory)).await.unwrap_or_default();
        }
        _ => {}
    }
    report
}

/// Returns the sizes in bytes of the checkpoints and of the log, which all keyspaces share.
fn sizes(directory: &Path) -> (u64, u64) {
    let of = |prefix: &str| {
        let all = directory.read_dir().into_iter().flatten().flatten();
        let files = all.filter(|it| it.file_name().to_string_lossy().starts_with(prefix));
        files.filter_map(|it| Some(it.metadata().ok()?.len())).sum()
    };
    (of("state-"), of("wal-"))
}
