//! The four-letter words: text commands that a client sends in place of a connect request.

use super::settings::Settings;
use alloc::format;
use alloc::string::String;

/// The version of ZooKeeper whose protocol is spoken. Clients read three numbers from it.
const VERSION: &str = concat!("3.9.5-trimaran-", env!("CARGO_PKG_VERSION"));

/// What the words show of a node.
#[derive(Clone, Copy, Default, Debug)]
#[allow(missing_docs, reason = "named as in the answers")]
pub struct Report {
    /// Whether the node leads the keyspace; `None` if it knows no leader.
    pub leads: Option<bool>,
    pub zxid: u64,
    pub znodes: u64,
    pub ephemerals: u64,
    pub sessions: u64,
    pub data_bytes: u64,
    pub connections: u64,
    pub watches: u64,
    pub outstanding: u64,
    pub received: u64,
    pub sent: u64,
    pub port: u16,
}

/// The word that the first bytes of a connection spell. As a length they would be too large.
#[must_use]
pub fn word_in(prefix: &[u8; 4]) -> Option<&str> {
    str::from_utf8(prefix).ok().filter(|word| word.bytes().all(|byte| byte.is_ascii_lowercase()))
}

/// The answer to a word. Figures that the node does not measure are left out.
#[must_use]
pub fn answer_word(word: &str, settings: &Settings, report: &Report) -> String {
    let Report { leads, zxid, znodes, ephemerals, sessions, data_bytes, .. } = *report;
    let Report { connections, watches, outstanding, received, sent, port, .. } = *report;
    let mode = match leads {
        Some(true) => Some("leader"),
        Some(false) => Some("follower"),
        None => settings.has_read_only_mode.then_some("read-only"),
    };
    match (word, mode) {
        _ if !settings.words.iter().any(|it| it == word) => {
            format!("{word} is not executed because it is not in the whitelist.\n")
        }
        ("ruok", _) => "imok".into(),
        ("isro", _) => mode.map_or("null", |_| if leads.is_some() { "rw" } else { "ro" }).into(),
        ("envi", _) => format!("Environment:\nzookeeper.version={VERSION}\n"),
        (_, None) => "This ZooKeeper instance is not currently serving requests\n".into(),
        ("conf", _) => {
            let [min, max] = [settings.session_timeout_min, settings.session_timeout_max]
                .map(|it| it.as_millis());
            format!("clientPort={port}\nminSessionTimeout={min}\nmaxSessionTimeout={max}\n")
        }
        ("wchs", _) => format!("Total watches:{watches}\n"),
        ("mntr", Some(mode)) => format!(
            "zk_version\t{VERSION}\nzk_server_state\t{mode}\nzk_packets_received\t{received}\nzk_packets_sent\t{sent}\n\
             zk_num_alive_connections\t{connections}\nzk_outstanding_requests\t{outstanding}\nzk_znode_count\t{znodes}\n\
             zk_watch_count\t{watches}\nzk_ephemerals_count\t{ephemerals}\nzk_approximate_data_size\t{data_bytes}\n\
             zk_global_sessions\t{sessions}\n"
        ),
        (_, Some(mode)) => format!(
            "Zookeeper version: {VERSION}\nReceived: {received}\nSent: {sent}\nConnections: {connections}\n\
             Outstanding: {outstanding}\nZxid: {zxid:#x}\nMode: {mode}\nNode count: {znodes}\n"
        ),
    }
}
