//! What an operator can set.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

/// The four-letter words that a node can answer.
pub const WORDS: [&str; 15] = [
    "conf", "cons", "crst", "dirs", "dump", "envi", "isro", "mntr", "ruok", "srst", "srvr", "stat",
    "wchc", "wchp", "wchs",
];

/// Those that it answers unless an operator lists others. None shows a path, a session or a client's address.
const DEFAULT_WORDS: [&str; 8] = ["conf", "envi", "isro", "mntr", "ruok", "srvr", "stat", "wchs"];

/// The settings that all connections of a node share.
#[derive(Clone, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent switches of an operator")]
pub struct Settings {
    /// The shortest session timeout that a client gets, whatever it asks for.
    pub session_timeout_min: Duration,
    /// The longest.
    pub session_timeout_max: Duration,
    /// Whether a node without a leader serves reads to clients that accept that.
    pub has_read_only_mode: bool,
    /// The digest identity that passes every ACL: `user:base64(sha1(user:password))`.
    pub super_digest: Option<String>,
    /// The SASL users and certificate subjects that pass every ACL.
    pub super_users: Vec<String>,
    /// The names and passwords of SASL users.
    pub sasl_users: BTreeMap<String, String>,
    /// The four-letter words that are answered, of [`WORDS`].
    pub words: Vec<String>,
    /// The largest frame that a client may send, in bytes: `jute.maxbuffer`. At most [`base::limits::REQUEST_BYTES_MAX`].
    pub max_buffer_bytes: usize,
    /// Whether every client passes every ACL.
    pub skips_acls: bool,
    /// Whether `reconfig` is served.
    pub has_reconfig: bool,
    /// The scheme of the peer URLs of the servers that it adds.
    pub peer_scheme: &'static str,
    /// Whether the only member of a cluster calls itself `standalone` instead of `leader`.
    pub has_standalone_mode: bool,
}

impl Settings {
    /// Whether a four-letter word is in the whitelist.
    #[must_use]
    pub fn answers(&self, word: &str) -> bool {
        self.words.iter().any(|it| it == word)
    }
}

impl Default for Settings {
    /// The timeouts of ZooKeeper's sample configuration.
    fn default() -> Self {
        Self {
            session_timeout_min: Duration::from_secs(4),
            session_timeout_max: Duration::from_secs(40),
            has_read_only_mode: false,
            super_digest: None,
            super_users: Vec::new(),
            sasl_users: BTreeMap::new(),
            words: DEFAULT_WORDS.map(String::from).into(),
            max_buffer_bytes: (1 << 20) - 1,
            skips_acls: false,
            has_reconfig: false,
            peer_scheme: "http",
            has_standalone_mode: true,
        }
    }
}

/// Omits the passwords.
impl core::fmt::Debug for Settings {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Settings").field("words", &self.words).finish_non_exhaustive()
    }
}
