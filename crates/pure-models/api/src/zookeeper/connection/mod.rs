//! The protocol state machine for one connection.
//!
//! Every request becomes a [`Step`] and gets exactly one response, in order. This applies even to
//! requests that this module could handle on its own, because only the node knows whether the
//! client's session is still valid.

mod expected;
mod handshake;
mod identities;
mod step;
mod watch_list;

use super::ensemble;
use super::reply::{self, ReplyHeader, reply};
use super::request::{self, Decoder};
use super::settings::Settings;
use super::wire::Input;
use super::wire::opcode::{
    ADD_WATCH, AUTH, CHECK, CHECK_WATCHES, CLOSE_SESSION, CREATE, CREATE_CONTAINER, CREATE_TTL,
    CREATE2, DELETE, EXISTS, GET_ACL, GET_ALL_CHILDREN_NUMBER, GET_CHILDREN, GET_CHILDREN2,
    GET_DATA, GET_EPHEMERALS, MULTI, MULTI_READ, PING, RECONFIG, REMOVE_WATCHES, SASL, SET_ACL,
    SET_DATA, SET_WATCHES, SET_WATCHES2, SYNC, WHO_AM_I,
};
use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::{Revision, mutant};
use bytes::Bytes;
pub use expected::ClientReply;
use expected::Expected;
use handshake::Handshake;
use identities::Identities;
use model::servers::Reconfiguration;
use model::{Forbidden, RequestError};
pub use step::{Disconnect, Login, Peer, Proof, Step};
use watch_list::WatchList;
use zookeeper::{
    Attachment, Change, Code, Command, Op, Outcome, Query, Read, Reply, Response, Stat,
};

const PING_XID: i32 = -2;

/// The maximum frame size before a session has been established.
const CONNECT_BYTES_MAX: usize = 2 << 10;

/// A client connection.
#[derive(Debug)]
pub struct Connection {
    settings: Arc<Settings>,
    phase: Phase,
    identities: Identities,
    /// See [`Peer::needs_user`].
    needed_user: bool,
    /// The steps that are waiting for a response, oldest first, with the xids of their requests.
    pending: VecDeque<(i32, Expected)>,
    /// A `setWatches` request that has batches remaining, with its xid.
    watches: Option<(i32, WatchList)>,
    /// The pending `reconfig` request, with its xid. Only pings are read until it completes.
    reconfig: Option<(i32, ReconfigStage)>,
    /// An error from an earlier step of the request that will be answered next.
    earlier_error: Option<Code>,
    /// The highest zxid that the client has seen. Ping replies repeat this zxid, because they can
    /// overtake a `setWatches`.
    zxid: i64,
}

#[derive(Debug)]
enum Phase {
    New(Peer),
    Connecting(Handshake),
    Session(Attachment),
    ReadOnly,
    /// The connection's final request has started.
    Ending,
}

#[derive(Debug)]
enum ReconfigStage {
    /// The most recent step is checking the client's permissions.
    Checking(Reconfiguration),
    /// See [`Connection::take_reconfiguration`].
    Permitted(Reconfiguration),
    Running,
}

impl Connection {
    /// Creates a connection that has not received any frames yet.
    #[must_use]
    pub fn new(settings: Arc<Settings>, peer: Peer) -> Self {
        Self {
            identities: Identities::new(&settings, &peer),
            settings,
            needed_user: peer.needs_user,
            phase: Phase::New(peer),
            pending: VecDeque::new(),
            watches: None,
            reconfig: None,
            earlier_error: None,
            zxid: 0,
        }
    }

    /// Returns true if the connection is ready to accept the next frame.
    #[must_use]
    pub const fn is_reading(&self) -> bool {
        !matches!(self.phase, Phase::Connecting(_) | Phase::Ending)
            && self.watches.is_none()
            && self.reconfig.is_none()
    }

    /// Returns true if the connection accepts the frame at the start of `input` even though it is
    /// not reading. This is the case during a `reconfig` if the frame is a ping, or is too
    /// incomplete to tell.
    #[must_use]
    pub fn takes_ping(&self, input: &[u8]) -> bool {
        self.reconfig.is_some() && input.get(8..12).is_none_or(|it| it == PING.to_be_bytes())
    }

    /// Returns true if the handshake has completed.
    #[must_use]
    pub const fn is_established(&self) -> bool {
        !matches!(self.phase, Phase::New(_) | Phase::Connecting(_))
    }

    /// Returns the length of the next frame, or `None` if `input` does not contain its four-byte
    /// length prefix yet.
    pub fn next_length(&self, input: &[u8]) -> Result<Option<usize>, Disconnect> {
        let Some(prefix) = input.first_chunk() else { return Ok(None) };
        match usize::try_from(i32::from_be_bytes(*prefix)) {
            Ok(length) if !self.is_established() && length <= CONNECT_BYTES_MAX => Ok(Some(length)),
            Ok(length) if self.is_established() => {
                let fits = length <= self.settings.max_buffer_bytes;
                fits.then_some(Some(length)).ok_or(Disconnect::FRAME_TOO_LARGE)
            }
            _ => Err(Disconnect("invalid frame length")),
        }
    }

    /// Handles a frame without its length prefix, given the current Unix time in milliseconds. The
    /// caller must process the login first, then the returned step, and then any steps from
    /// [`Connection::next_step`].
    pub fn on_frame(
        &mut self,
        frame: Bytes,
        time_ms: i64,
    ) -> Result<(Step, Option<Login>), Disconnect> {
        let mut input = Input(frame);
        let mut login = None;
        if let Phase::New(peer) = &self.phase {
            let handshake = Handshake::decode(&mut input, &self.settings, peer)
                .map_err(|_| Disconnect("malformed connect request"))?;
            let command = handshake.command(peer.address);
            self.zxid = handshake.seen;
            self.phase = Phase::Connecting(handshake);
            return Ok((Step::Write(command), None));
        }
        let header = input.int().and_then(|xid| Ok((xid, input.int()?)));
        let (xid, opcode) = header.map_err(|_| Disconnect("missing request header"))?;
        let decoded = match opcode {
            AUTH | SASL => self.authenticate(opcode, &mut input, &mut login),
            _ if !self.identities.are_sufficient(&self.settings) => {
                Err(Code::SessionClosedRequireSaslAuth)
            }
            PING => return Ok((Step::Ping, None)),
            SET_WATCHES | SET_WATCHES2 => {
                WatchList::decode(&mut input, opcode).map(|list| self.set_watches(xid, list))
            }
            RECONFIG => self.begin_reconfig(xid, &mut input),
            _ => self.request(opcode, &mut input, time_ms),
        };
        let (step, expected) = decoded.unwrap_or_else(|code| match code {
            Code::Unimplemented | Code::AuthFailed | Code::SessionClosedRequireSaslAuth => {
                (self.read(Vec::new()), Expected::Last { error: Some(code) })
            }
            _ => self.reject(code),
        });
        if matches!(expected, Expected::Last { .. } | Expected::FailedSasl { error: Some(_) }) {
            self.phase = Phase::Ending;
        }
        self.pending.push_back((xid, expected));
        Ok((step, login))
    }

    /// Returns the next step for the last frame, if any. Only a long `setWatches` request has
    /// multiple steps, and only its last step gets a reply.
    pub fn next_step(&mut self) -> Option<Step> {
        let (xid, list) = self.watches.take()?;
        let (step, expected) = self.set_watches(xid, list);
        self.pending.push_back((xid, expected));
        Some(step)
    }

    fn set_watches(&mut self, xid: i32, mut list: WatchList) -> (Step, Expected) {
        let reads = list.take_part();
        let is_last = list.is_empty();
        self.watches = (!is_last).then_some((xid, list));
        (self.read(reads), Expected::Watches { is_last })
    }

    fn begin_reconfig(&mut self, xid: i32, input: &mut Input) -> Result<(Step, Expected), Code> {
        if !self.settings.has_reconfig {
            return Err(Code::ReconfigDisabled);
        }
        self.session().ok_or(Code::NotReadOnly)?;
        let change = ensemble::decode(input, self.settings.peer_scheme)?;
        self.reconfig = Some((xid, ReconfigStage::Checking(change)));
        Ok(self.read_configuration())
    }

    fn read_configuration(&self) -> (Step, Expected) {
        (
            Step::Sync(self.query(Vec::from([Read::Configuration]))),
            Expected::One { opcode: GET_DATA },
        )
    }

    /// Takes a pending membership change, once all of the client's earlier requests have completed
    /// and the ACL of `/zookeeper/config` has permitted it. Pass its result to
    /// [`Connection::on_reconfigured`].
    pub fn take_reconfiguration(&mut self) -> Option<Reconfiguration> {
        match self.reconfig.take_if(|(_, it)| matches!(it, ReconfigStage::Permitted(_)))? {
            (xid, ReconfigStage::Permitted(change)) => {
                self.reconfig = Some((xid, ReconfigStage::Running));
                Some(change)
            }
            _ => None,
        }
    }

    /// Handles the result of a `reconfig`, and returns the step that produces its reply.
    pub fn on_reconfigured(&mut self, result: Result<(), Code>) -> Result<Step, Disconnect> {
        let (xid, _) = self.reconfig.take().ok_or(Disconnect::NO_REQUEST)?;
        let (step, expected) =
            result.map_or_else(|code| self.reject(code), |()| self.read_configuration());
        self.pending.push_back((xid, expected));
        Ok(step)
    }

    /// Appends the reply to a `reconfig` that removed this server. A removed server cannot read
    /// `/zookeeper/config`, so the `Stat` in the reply only has the length of `config`.
    pub fn on_removed(&mut self, config: Bytes, out: &mut Vec<u8>) -> Result<(), Disconnect> {
        let (xid, _) = self.reconfig.take().ok_or(Disconnect::NO_REQUEST)?;
        let data_length = i32::try_from(config.len()).unwrap_or(i32::MAX);
        let stat = Stat { data_length, ..Stat::default() };
        let outcomes = Vec::from([Outcome::Data { data: Some(config), stat }]);
        let header = ReplyHeader { xid, zxid: self.zxid, error: None };
        ClientReply { expected: Expected::One { opcode: GET_DATA }, header, outcomes }
            .append_to(out)
    }

    fn reject(&self, code: Code) -> (Step, Expected) {
        (self.read(Vec::new()), Expected::Known { result: Err(code), is_list: false })
    }

    /// Records that the password of a [`Login`] belongs to a cluster user, so that its digest never
    /// ends up in an ACL or in the log.
    pub fn on_user_password(&mut self, name: &str, password: &str) {
        self.identities.on_user_password(name, password);
    }

    fn authenticate(
        &mut self,
        opcode: i32,
        input: &mut Input,
        login: &mut Option<Login>,
    ) -> Result<(Step, Expected), Code> {
        let mut strings = Vec::new();
        if opcode == SASL {
            match self.identities.on_sasl(&self.settings, &input.string()?, login) {
                Ok(token) => strings.push(token.into()),
                Err(code) => return Ok(self.fail_sasl(code)),
            }
        } else {
            *login = self.identities.on_auth(&self.settings, input)?;
        }
        Ok((self.read(Vec::new()), Expected::Known { result: Ok(strings), is_list: false }))
    }

    fn fail_sasl(&self, code: Code) -> (Step, Expected) {
        let error = if self.settings.requires_sasl() {
            Some(Code::SessionClosedRequireSaslAuth)
        } else {
            (!self.settings.allows_failed_sasl).then_some(code)
        };
        (self.read(Vec::new()), Expected::FailedSasl { error })
    }

    fn request(
        &self,
        opcode: i32,
        input: &mut Input,
        time_ms: i64,
    ) -> Result<(Step, Expected), Code> {
        let credentials = &self.identities.all;
        let mut decoder = Decoder { credentials, acl_bytes: 0, is_multi: opcode == MULTI };
        let mut op = |input: &mut Input, part| decoder.op(input, part);
        Ok(match opcode {
            CREATE | CREATE2 | CREATE_CONTAINER | CREATE_TTL | DELETE | SET_DATA | SET_ACL => {
                (self.write(Vec::from([op(input, opcode)?]), time_ms)?, Expected::One { opcode })
            }
            MULTI => {
                let allowed =
                    [CREATE, CREATE2, CREATE_CONTAINER, CREATE_TTL, DELETE, SET_DATA, CHECK];
                let (parts, ops) = request::multi(input, &allowed, op)?;
                (self.write(ops, time_ms)?, Expected::Multi { opcode, parts })
            }
            EXISTS
            | GET_DATA
            | GET_ACL
            | GET_CHILDREN
            | GET_CHILDREN2
            | GET_EPHEMERALS
            | GET_ALL_CHILDREN_NUMBER
            | ADD_WATCH
            | CHECK_WATCHES
            | REMOVE_WATCHES => {
                (self.read(Vec::from([request::read(input, opcode)?])), Expected::One { opcode })
            }
            MULTI_READ => {
                let (parts, reads) =
                    request::multi(input, &[GET_DATA, GET_CHILDREN], request::read)?;
                (self.read(reads), Expected::Multi { opcode, parts })
            }
            SYNC => {
                self.session().ok_or(Code::NotReadOnly)?;
                (Step::Sync(self.query(Vec::new())), Expected::Sync { path: input.string()? })
            }
            WHO_AM_I => {
                let result = Ok(self.identities.pairs());
                (self.read(Vec::new()), Expected::Known { result, is_list: true })
            }
            CLOSE_SESSION => {
                let close = self.session().map(|session| Step::Write(Command::Close { session }));
                (close.unwrap_or_else(|| self.read(Vec::new())), Expected::Last { error: None })
            }

            _ => return Err(Code::Unimplemented),
        })
    }

    const fn session(&self) -> Option<Attachment> {
        if let Phase::Session(session) = self.phase { Some(session) } else { None }
    }

    fn query(&self, reads: Vec<Read>) -> Query {
        Query::Read { session: self.session(), credentials: self.identities.all.clone(), reads }
    }

    fn read(&self, reads: Vec<Read>) -> Step {
        Step::Read(self.query(reads))
    }

    fn write(&self, ops: Vec<Op>, time_ms: i64) -> Result<Step, Code> {
        let session = self.session().ok_or(Code::NotReadOnly)?;
        let credentials = self.identities.all.clone();
        let transactions = Vec::from([ops]);
        Ok(Step::Write(Command::Write { session, credentials, time_ms, transactions }))
    }

    /// Handles the response to the oldest pending step, and appends its reply.
    pub fn on_response(
        &mut self,
        response: Result<Response, RequestError>,
        out: &mut Vec<u8>,
    ) -> Result<(), Disconnect> {
        self.respond(response, out)?.map_or(Ok(()), |reply| reply.append_to(out))
    }

    /// Like [`Connection::on_response`], but only appends the reply to a handshake. Other replies
    /// are returned, and the caller must append them before any later output.
    pub fn respond(
        &mut self,
        response: Result<Response, RequestError>,
        out: &mut Vec<u8>,
    ) -> Result<Option<ClientReply>, Disconnect> {
        // Clients only log in when they connect, so force a reconnect.
        if let Err(RequestError::Forbidden(why)) = response
            && (!self.needed_user || why == Forbidden::TokenInvalid)
        {
            return Err(Disconnect("the client must log in again"));
        }
        let response = response.map(|mut it| {
            it.replies.pop().unwrap_or(Reply { zxid: Revision::ZERO, outcomes: Vec::new() })
        });
        if let Phase::Connecting(handshake) = &self.phase {
            let session = handshake.respond(response, &self.settings, out)?;
            self.phase = session.map_or(Phase::ReadOnly, Phase::Session);
            return Ok(None);
        }
        let (xid, expected) = self.pending.pop_front().ok_or(Disconnect::NO_REQUEST)?;
        let mut served = self.zxid;
        let (outcomes, rejection) = match response {
            Ok(Reply { zxid, outcomes }) => {
                // Only a node without a leader can be behind its client.
                if zxid.0.cast_signed() < self.zxid && matches!(self.phase, Phase::ReadOnly) {
                    return Err(Disconnect::CLIENT_AHEAD);
                }
                served = served.max(zxid.0.cast_signed());
                (outcomes, None)
            }
            Err(why) => (Vec::new(), expected.rejection(why)?),
        };
        let error = rejection.or_else(|| expected.error(&outcomes)).or(self.earlier_error.take());
        let is_check = self.pending.is_empty();
        if let Some((xid, ReconfigStage::Checking(change))) = self.reconfig.take_if(|_| is_check)
            && error.is_none()
        {
            self.reconfig = Some((xid, ReconfigStage::Permitted(change)));
            return Ok(None);
        }
        if matches!(expected, Expected::Watches { is_last: false }) {
            self.earlier_error = error;
        }
        let is_hidden = mutant!(ZxidBeforeWatches, expected.may_precede_watches(error), false);
        let zxid = if is_hidden { 0 } else { served };
        self.zxid = self.zxid.max(zxid);
        Ok(Some(ClientReply { expected, header: ReplyHeader { xid, zxid, error }, outcomes }))
    }

    /// Appends a watch event.
    pub fn on_event(&self, change: &Change, out: &mut Vec<u8>) {
        reply::event(out, change.zxid.0.cast_signed(), change.event, &change.path);
    }

    /// Appends the reply to a ping.
    pub fn on_pong(&self, out: &mut Vec<u8>) {
        reply(out, ReplyHeader { xid: PING_XID, zxid: self.zxid, error: None }, |_| {});
    }
}
