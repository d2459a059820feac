//! Configuration for the ZooKeeper API.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use zookeeper::Scheme;

/// The supported four-letter words.
pub const WORDS: [&str; 15] = [
    "conf", "cons", "crst", "dirs", "dump", "envi", "isro", "mntr", "ruok", "srst", "srvr", "stat",
    "wchc", "wchp", "wchs",
];

/// The four-letter words enabled by default. None of them reveal paths, sessions or client
/// addresses.
const DEFAULT_WORDS: [&str; 8] = ["conf", "envi", "isro", "mntr", "ruok", "srvr", "stat", "wchs"];

/// The settings shared by all of a node's connections.
#[derive(Clone, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "these are independent configuration flags")]
pub struct Settings {
    /// The minimum session timeout. Shorter timeouts requested by clients are raised to this value.
    pub session_timeout_min: Duration,
    /// The maximum session timeout.
    pub session_timeout_max: Duration,
    /// Whether a node without a leader serves reads to clients that allow read-only mode.
    pub has_read_only_mode: bool,
    /// The digest identity that bypasses all ACLs, in the form `user:base64(sha1(user:password))`.
    pub super_digest: Option<String>,
    /// The SASL users and certificate subjects that bypass all ACLs.
    pub super_users: Vec<String>,
    /// The names and passwords of SASL users.
    pub sasl_users: BTreeMap<String, String>,
    /// If not empty, a connection must authenticate with one of these schemes before it is served.
    pub required_schemes: Vec<Scheme>,
    /// Whether a connection stays open after a failed SASL login. Ignored if SASL is required.
    pub allows_failed_sasl: bool,
    /// The enabled four-letter words, a subset of [`WORDS`].
    pub words: Vec<String>,
    /// The maximum size of a client frame in bytes (`jute.maxbuffer`). Must not exceed
    /// [`base::limits::REQUEST_BYTES_MAX`].
    pub max_buffer_bytes: usize,
    /// Whether ACL checks are disabled for all clients.
    pub skips_acls: bool,
    /// Whether `reconfig` is enabled.
    pub has_reconfig: bool,
    /// The URL scheme for the peer URLs of servers added by `reconfig`.
    pub peer_scheme: &'static str,
    /// Whether a single-node cluster reports its mode as `standalone` instead of `leader`.
    pub has_standalone_mode: bool,
}

impl Settings {
    /// Adds a required authentication scheme. Returns `None` if the name is unknown.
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

    /// Returns true if clients without credentials are rejected. The `ip` and `digest` schemes do
    /// not count, since every client has an address and can make up a digest identity.
    #[must_use]
    pub fn requires_credentials(&self) -> bool {
        !self.required_schemes.is_empty()
            && self.required_schemes.iter().all(|it| matches!(it, Scheme::Sasl | Scheme::X509))
    }

    /// Returns true if SASL is one of the required schemes.
    #[must_use]
    pub fn requires_sasl(&self) -> bool {
        self.required_schemes.contains(&Scheme::Sasl)
    }

    /// Returns true if the four-letter word is in the whitelist.
    #[must_use]
    pub fn responds(&self, word: &str) -> bool {
        self.words.iter().any(|it| it == word)
    }
}

impl Default for Settings {
    /// The default timeouts match ZooKeeper's sample configuration.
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
