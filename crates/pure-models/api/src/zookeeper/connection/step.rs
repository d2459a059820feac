//! What a connection and its driver tell each other.

use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;
use zookeeper::{Command, Query};

/// What the transport knows of a new connection.
#[derive(Clone, Debug)]
pub struct Peer {
    /// The client's address.
    pub address: IpAddr,
    /// The texts of the subject of its verified certificate. Each is an identity.
    pub subjects: Vec<String>,
    /// Unpredictable bytes: the password of a new session, and the nonce for SASL.
    pub random: [[u8; 16]; 2],
    /// Whether callers must be users of the cluster at this time.
    pub needs_user: bool,
}

/// What the node must do for a frame.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Pass the result to [`super::Connection::on_response`].
    Write(Command),
    /// The same, for a read that may be local.
    Read(Query),
    /// The same, for a read that must be linearizable.
    Sync(Query),
    /// Call [`super::Connection::on_pong`] once the session is known to be alive.
    Ping,
}

/// Credentials that may also be those of a user of the cluster.
#[derive(Clone, PartialEq, Eq)]
pub struct Login {
    /// The user's name.
    pub name: String,
    /// How the client proves that name.
    pub proof: Proof,
}

/// The proof of a [`Login`].
#[derive(Clone, PartialEq, Eq)]
pub enum Proof {
    /// A password, which has yet to be checked.
    Password(String),
    /// A SASL response, which has been checked. The reply must wait for the limit on failed logins.
    Sasl {
        /// Whether it is right.
        is_right: bool,
    },
}

/// The connection must be closed, once its output is sent. It has the reason, for the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Disconnect(pub &'static str);

impl Disconnect {
    /// The node has sent more responses than there were requests.
    pub const NO_REQUEST: Self = Self("a response has no request");

    /// The client's credentials were refused.
    pub const AUTH_FAILED: Self = Self("authentication has failed");
    /// The client has no identity of [`super::Settings::required_schemes`].
    pub const LOGIN_REQUIRED: Self = Self("the required login is missing or has failed");
    /// The keyspace, or the client's address, has as many sessions as it may have.
    pub const TOO_MANY_SESSIONS: Self = Self("there are too many sessions");
    /// A request exceeds [`super::Settings::max_buffer_bytes`].
    pub const FRAME_TOO_LARGE: Self = Self("a request is too large");
    pub(super) const CLIENT_AHEAD: Self = Self("the client has seen a higher zxid");
}

/// Omits the password.
impl core::fmt::Debug for Login {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Login").field("name", &self.name).finish_non_exhaustive()
    }
}
