//! What an operator can set.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use zookeeper::Scheme;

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
    /// A connection is served only once it has an identity of one of these schemes, if there are any.
    pub required_schemes: Vec<Scheme>,
    /// Whether a connection outlives a failed SASL login, unless SASL is required.
    pub allows_failed_sasl: bool,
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
    /// Adds a required scheme. `None` if no login has this name.
    pub fn require(&mut self, name: &str) -> Option<()> {
        self.required_schemes.push(match name {
            "sasl" => Scheme::Sasl,
            "x509" => Scheme::X509,
            "digest" => Scheme::Digest,
            "ip" => Scheme::Ip,
            _ => return None,
        });
        Some(())
    }

    /// Whether a client without credentials is refused. Every client has an address, and can invent a digest identity.
    #[must_use]
    pub fn requires_credentials(&self) -> bool {
        !self.required_schemes.is_empty()
            && self.required_schemes.iter().all(|it| matches!(it, Scheme::Sasl | Scheme::X509))
    }

    /// Whether SASL is among the required schemes.
    #[must_use]
    pub fn requires_sasl(&self) -> bool {
        self.required_schemes.contains(&Scheme::Sasl)
    }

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
            required_schemes: Vec::new(),
            allows_failed_sasl: false,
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
