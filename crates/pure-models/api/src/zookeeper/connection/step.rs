//! The types exchanged between a connection and its driver.

use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;
use zookeeper::{Command, Query};

/// Information from the transport layer about a new connection.
#[derive(Clone, Debug)]
pub struct Peer {
    /// The client's address.
    pub address: IpAddr,
    /// The subject of the client's verified certificate, in each of its string forms. Each one
    /// becomes an identity.
    pub subjects: Vec<String>,
    /// Unpredictable bytes, used for a new session's password and for the SASL nonce.
    pub random: [[u8; 16]; 2],
    /// Whether the cluster currently requires callers to authenticate as a Trimaran user.
    pub needs_user: bool,
}

/// The action that the node must perform for a frame.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Execute a write, and pass the result to [`super::Connection::on_response`].
    Write(Command),
    /// Like `Write`, but for a read that may be served locally.
    Read(Query),
    /// Like `Write`, but for a read that must be linearizable.
    Sync(Query),
    /// Call [`super::Connection::on_pong`] once the session is known to be alive.
    Ping,
}

/// Client credentials, which may also identify a Trimaran user.
#[derive(Clone, PartialEq, Eq)]
pub struct Login {
    /// The user name.
    pub name: String,
    /// The proof of the client's identity.
    pub proof: Proof,
}

/// The proof of identity in a [`Login`].
#[derive(Clone, PartialEq, Eq)]
pub enum Proof {
    /// A password that has not been verified yet.
    Password(String),
    /// A SASL response that has already been verified. The reply must be delayed according to the
    /// rate limit on failed logins.
    Sasl {
        /// Whether the response was correct.
        is_right: bool,
    },
}

/// Indicates that the connection must be closed once its output has been sent. Contains the reason,
/// for logging.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Disconnect(pub &'static str);

impl Disconnect {
    /// The node sent more responses than there were requests.
    pub const NO_REQUEST: Self = Self("received a response without a matching request");

    /// The client's credentials were rejected.
    pub const AUTH_FAILED: Self = Self("authentication failed");
    /// The client has not authenticated with any of the [`super::Settings::required_schemes`].
    pub const LOGIN_REQUIRED: Self =
        Self("authentication is required, but the client did not authenticate successfully");
    /// The session limit for the keyspace or the client's address has been reached.
    pub const TOO_MANY_SESSIONS: Self = Self("too many sessions");
    /// A request exceeds [`super::Settings::max_buffer_bytes`].
    pub const FRAME_TOO_LARGE: Self = Self("the request is too large");
    /// The client ended its session normally.
    pub const CLOSED: Self = Self("the client closed its session");
    pub(super) const CLIENT_AHEAD: Self =
        Self("the client has seen a higher zxid than this server");
}

/// Omits the password.
impl core::fmt::Debug for Login {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Login").field("name", &self.name).finish_non_exhaustive()
    }
}
