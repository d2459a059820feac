//! Decodes the connect request and builds its response.

use super::step::{Disconnect, Peer};
use crate::zookeeper::settings::Settings;
use crate::zookeeper::wire::{Input, frame};
use alloc::vec::Vec;
use base::checksum::content_id;
use base::id::source_of;
use bytes::Bytes;
use core::net::IpAddr;
use core::time::Duration;
use model::{RequestError, Unavailable};
use zookeeper::{Attachment, Code, Command, Outcome, Reply};

/// A connect request that is waiting for its response.
#[derive(Debug)]
pub(super) struct Handshake {
    /// The session ID, or 0 for a new session.
    id: i64,
    password: Bytes,
    timeout_ms: u64,
    /// The highest zxid that the client has seen.
    pub(super) seen: i64,
    /// Whether the client allows read-only mode, or `None` for old clients that do not send this
    /// field.
    accepts_read_only: Option<bool>,
}

impl Handshake {
    pub(super) fn decode(
        input: &mut Input,
        settings: &Settings,
        peer: &Peer,
    ) -> Result<Self, Code> {
        let _version = input.int()?;
        let seen = input.long()?;
        let requested = input.int()?;
        let id = input.long()?;
        let sent = input.string()?;
        let accepts_read_only = input.boolean().ok();
        let requested = Duration::from_millis(requested.try_into().unwrap_or(0));
        let timeout = requested.max(settings.session_timeout_min).min(settings.session_timeout_max);
        let timeout_ms = timeout.as_millis().min(i32::MAX as u128) as u64;
        let [random, _] = &peer.random;
        let password = if id == 0 { Bytes::copy_from_slice(random) } else { sent };
        Ok(Self { id, password, timeout_ms, seen, accepts_read_only })
    }

    pub(super) fn command(&self, address: IpAddr) -> Command {
        let Self { id, timeout_ms, seen, .. } = *self;
        // Hash the password, so that it never appears in logs or backups.
        let secret = Bytes::copy_from_slice(&content_id(&self.password).0);
        Command::Connect { id, secret, timeout_ms, seen, source: source_of(address) }
    }

    /// Appends the response. Returns the session, or `None` for a read-only connection.
    pub(super) fn respond(
        &self,
        response: Result<Reply, RequestError>,
        settings: &Settings,
        out: &mut Vec<u8>,
    ) -> Result<Option<Attachment>, Disconnect> {
        let mut send = |id: i64, timeout_ms: u64, password: &[u8], is_read_only: bool| {
            frame(out, |out| {
                out.int(0).int(timeout_ms.try_into().unwrap_or(i32::MAX)).long(id).string(password);
                self.accepts_read_only.into_iter().for_each(|_| _ = out.boolean(is_read_only));
            });
        };
        // Only offer read-only mode for new sessions. A client with an existing session might take
        // it as proof that the session is still alive.
        let may_be_read_only =
            settings.has_read_only_mode && self.accepts_read_only == Some(true) && self.id == 0;
        match response.as_ref().map(|it| (it.zxid, it.outcomes.first())) {
            Ok((owner, Some(&Outcome::Connected { id, timeout_ms }))) => {
                send(id, timeout_ms, &self.password, false);
                Ok(Some(Attachment { id, owner }))
            }
            Ok((_, Some(Outcome::Failed { code: Code::SessionExpired }))) => {
                send(0, 0, &[0; 16], false);
                Err(Disconnect("the session has expired or the session password is incorrect"))
            }
            Ok((_, Some(Outcome::Failed { code: Code::Throttled }))) => {
                Err(Disconnect::TOO_MANY_SESSIONS)
            }
            Ok((_, Some(Outcome::Failed { code: Code::DataInconsistency }))) => {
                Err(Disconnect::CLIENT_AHEAD)
            }
            Err(RequestError::Unavailable(Unavailable::NoLeader)) if may_be_read_only => {
                send(-1, self.timeout_ms, &self.password, true);
                Ok(None)
            }
            _ => Err(Disconnect("failed to establish a session")),
        }
    }
}
