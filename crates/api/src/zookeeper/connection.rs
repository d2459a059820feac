//! The protocol of one connection. Every request becomes one [`Step`] and gets one response, in order, also if this
//! module could answer it alone: only the node knows whether the client may still trust its session.

use super::auth;
use super::reply::{self, reply};
use super::request::{self, Decoder};
use super::settings::Settings;
use super::wire::opcode::{
    ADD_WATCH, AUTH, CHECK, CHECK_WATCHES, CLOSE_SESSION, CREATE, CREATE_CONTAINER, CREATE_TTL,
    CREATE2, DELETE, EXISTS, GET_ACL, GET_ALL_CHILDREN_NUMBER, GET_CHILDREN, GET_CHILDREN2,
    GET_DATA, GET_EPHEMERALS, MULTI, MULTI_READ, PING, RECONFIG, REMOVE_WATCHES, SASL, SET_ACL,
    SET_DATA, SET_WATCHES, SET_WATCHES2, SYNC, WHO_AM_I,
};
use super::wire::{Input, frame};
use alloc::collections::VecDeque;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::Revision;
use base::checksum::content_id;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use core::net::IpAddr;
use model::{BadRequest, RequestError, Unavailable};
use zookeeper::{
    Attachment, Change, Code, Command, Credentials, Identity, Op, Outcome, Query, Read, Reply,
    Response, Scheme,
};

const PING_XID: i32 = -2;

/// Every write carries the identities of its connection.
const IDENTITIES_MAX: usize = 16;
const IDENTITY_BYTES_MAX: usize = 1024;

/// What the transport knows of a new connection.
#[derive(Clone, Debug)]
pub struct Peer {
    /// The client's address.
    pub address: IpAddr,
    /// The subject of its verified certificate, as in RFC 4514.
    pub subject: Option<String>,
    /// Unpredictable bytes: the password of a new session, and the nonce for SASL.
    pub random: [[u8; 16]; 2],
}

/// What the node must do for a frame.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Pass the result to [`Connection::on_response`].
    Write(Command),
    /// The same, for a read that may be local.
    Read(Query),
    /// The same, for a read that must be linearizable.
    Sync(Query),
    /// Call [`Connection::on_pong`] once the session is known to be alive.
    Ping,
}

/// Credentials that may also be those of a user of the cluster.
#[derive(Clone, PartialEq, Eq)]
pub struct Login {
    /// The user's name.
    pub name: String,
    /// The password to check; `None` if SASL has proven the name.
    pub password: Option<String>,
}

/// The connection must be closed, once its output is sent. It has the reason, for the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Disconnect(pub &'static str);

/// One connection of a client.
#[derive(Debug)]
pub struct Connection {
    settings: Arc<Settings>,
    random: [[u8; 16]; 2],
    phase: Phase,
    credentials: Credentials,
    /// The requests without a response, oldest first.
    pending: VecDeque<(i32, Expected)>,
    is_challenged: bool,
    /// The newest zxid that the client has been told.
    zxid: i64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    New,
    /// It takes no frames: it waits for its session, or has begun its last request.
    Waiting,
    Session(Attachment),
    ReadOnly,
}

/// How to answer a request.
#[derive(Debug)]
enum Expected {
    /// `read_only` is `None` for an old client, which does not know that field.
    Connect {
        password: Bytes,
        timeout_ms: u64,
        read_only: Option<bool>,
        is_new: bool,
    },
    One {
        opcode: i32,
    },
    Multi {
        opcode: i32,
        parts: Vec<i32>,
    },
    Watches,
    Sync {
        path: Bytes,
    },
    /// The reply needs no state: an error, or these strings. With `is_list` they are pairs, and their count comes first.
    Known {
        result: Result<Vec<Bytes>, Code>,
        is_list: bool,
    },
    /// The connection ends after this reply.
    Last {
        error: Option<Code>,
    },
}

impl Connection {
    /// A connection before its first frame.
    #[must_use]
    pub fn new(settings: Arc<Settings>, Peer { address, subject, random }: Peer) -> Self {
        let credentials = [Identity { scheme: Scheme::Ip, id: address.to_string().into() }].into();
        let (phase, pending) = (Phase::New, VecDeque::new());
        let mut new =
            Self { settings, random, phase, credentials, pending, is_challenged: false, zxid: 0 };
        // A subject that is too long is no identity.
        subject.map(|subject| new.add(Identity { scheme: Scheme::X509, id: subject.into() }));
        new
    }

    /// Whether it takes the next frame now.
    #[must_use]
    pub fn is_reading(&self) -> bool {
        self.phase != Phase::Waiting
    }

    /// Whether the client has been told that it is connected.
    #[must_use]
    pub fn is_established(&self) -> bool {
        self.phase != Phase::New
            && !matches!(self.pending.front(), Some((_, Expected::Connect { .. })))
    }

    /// Handles a frame, without its length, at this Unix time. The login comes before the step.
    pub fn on_frame(
        &mut self,
        frame: Bytes,
        time_ms: i64,
    ) -> Result<(Step, Option<Login>), Disconnect> {
        let (mut input, mut login) = (Input(frame), None);
        if self.phase == Phase::New {
            let connect = self
                .connect(&mut input)
                .map_err(|_| Disconnect("the connect request is malformed"))?;
            return Ok((Step::Write(connect), None));
        }
        let header = input.int().and_then(|xid| Ok((xid, input.int()?)));
        let (xid, opcode) = header.map_err(|_| Disconnect("a frame has no header"))?;
        let decoded = match opcode {
            PING => return Ok((Step::Ping, None)),
            AUTH => self.authenticate(&mut input, &mut login),
            SASL => self.sasl(&mut input, &mut login),
            _ => self.request(opcode, &mut input, time_ms),
        };
        let (step, expected) = decoded.unwrap_or_else(|code| match code {
            Code::Unimplemented | Code::AuthFailed => {
                (self.read(Vec::new()), Expected::Last { error: Some(code) })
            }
            _ => (self.read(Vec::new()), Expected::Known { result: Err(code), is_list: false }),
        });
        if matches!(expected, Expected::Last { .. }) {
            self.phase = Phase::Waiting;
        }
        self.pending.push_back((xid, expected));
        Ok((step, login))
    }

    fn connect(&mut self, input: &mut Input) -> Result<Command, Code> {
        let (_version, seen, asked, id) =
            (input.int()?, input.long()?, input.int()?, input.long()?);
        let (sent, read_only) = (input.string()?, input.boolean().ok());
        let Settings { session_timeout_min, session_timeout_max, .. } = *self.settings;
        let asked = core::time::Duration::from_millis(asked.try_into().unwrap_or(0));
        let timeout = asked.max(session_timeout_min).min(session_timeout_max);
        let timeout_ms = timeout.as_millis().min(i32::MAX as u128) as u64;
        let [random, _] = &self.random;
        let password = if id == 0 { Bytes::copy_from_slice(random) } else { sent };
        // Logs and backups must not hold the password.
        let secret = Bytes::copy_from_slice(&content_id(&password).0);
        self.pending
            .push_back((0, Expected::Connect { password, timeout_ms, read_only, is_new: id == 0 }));
        (self.phase, self.zxid) = (Phase::Waiting, seen);
        Ok(Command::Connect { id, secret, timeout_ms, seen })
    }

    fn request(
        &self,
        opcode: i32,
        input: &mut Input,
        time_ms: i64,
    ) -> Result<(Step, Expected), Code> {
        let (credentials, mut acl_bytes) = (&self.credentials[..], 0);
        let mut op = |input: &mut Input, part| {
            let mut decoder = Decoder { input, credentials, acl_bytes, is_multi: opcode == MULTI };
            decoder.op(part).inspect(|_| acl_bytes = decoder.acl_bytes)
        };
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
            SET_WATCHES | SET_WATCHES2 => {
                (self.read(request::watches(input, opcode)?), Expected::Watches)
            }
            SYNC => {
                self.session().ok_or(Code::NotReadOnly)?;
                (Step::Sync(self.query(Vec::new())), Expected::Sync { path: input.string()? })
            }
            WHO_AM_I => {
                let pair = |it: &Identity| {
                    let user =
                        if it.scheme == Scheme::Digest { auth::user_in(&it.id) } else { &it.id };
                    [auth::name_of(it.scheme), user].map(Bytes::copy_from_slice)
                };
                let result = Ok(credentials.iter().flat_map(pair).collect());
                (self.read(Vec::new()), Expected::Known { result, is_list: true })
            }
            CLOSE_SESSION => {
                let close = self.session().map(|session| Step::Write(Command::Close { session }));
                (close.unwrap_or_else(|| self.read(Vec::new())), Expected::Last { error: None })
            }
            RECONFIG => return Err(Code::ReconfigDisabled),
            _ => return Err(Code::Unimplemented),
        })
    }

    fn authenticate(
        &mut self,
        input: &mut Input,
        login: &mut Option<Login>,
    ) -> Result<(Step, Expected), Code> {
        let (_kind, scheme, secret) = (input.int()?, input.string()?, input.string()?);
        match &scheme[..] {
            b"digest" => {
                self.add(auth::digest(&secret))?;
                let pair = str::from_utf8(&secret).ok().and_then(|it| it.split_once(':'));
                *login = pair.map(|(name, password)| Login {
                    name: name.into(),
                    password: Some(password.into()),
                });
            }
            b"ip" => {}
            b"x509" if self.credentials.iter().any(|it| it.scheme == Scheme::X509) => {}
            _ => return Err(Code::AuthFailed),
        }
        Ok((self.read(Vec::new()), Expected::Known { result: Ok(Vec::new()), is_list: false }))
    }

    fn sasl(
        &mut self,
        input: &mut Input,
        login: &mut Option<Login>,
    ) -> Result<(Step, Expected), Code> {
        let ([_, random], token) = (self.random, input.string()?);
        let nonce = BASE64_STANDARD.encode(random);
        let answer = if self.credentials.iter().any(|it| it.scheme == Scheme::Sasl) {
            String::new()
        } else if !core::mem::replace(&mut self.is_challenged, true) {
            auth::challenge(&nonce)
        } else {
            let (name, proof) =
                auth::verify(&self.settings, &nonce, &token).ok_or(Code::AuthFailed)?;
            self.add(Identity { scheme: Scheme::Sasl, id: name.clone().into() })?;
            *login = Some(Login { name, password: None });
            proof
        };
        Ok((
            self.read(Vec::new()),
            Expected::Known { result: Ok(Vec::from([answer.into()])), is_list: false },
        ))
    }

    fn add(&mut self, identity: Identity) -> Result<(), Code> {
        let Settings { super_digest, super_users, .. } = &*self.settings;
        let supers =
            if identity.scheme == Scheme::Digest { super_digest.as_slice() } else { super_users };
        // Hashes are compared, so that the time of the comparison tells nothing.
        let is_super =
            supers.iter().any(|it| content_id(it.as_bytes()) == content_id(&identity.id));
        let (mut all, length) = (self.credentials.to_vec(), identity.id.len());
        let new = [
            is_super.then_some(Identity { scheme: Scheme::Super, id: Bytes::new() }),
            Some(identity),
        ];
        all.extend(new.into_iter().flatten().filter(|it| !self.credentials.contains(it)));
        if all.len() > IDENTITIES_MAX || length > IDENTITY_BYTES_MAX {
            return Err(Code::AuthFailed);
        }
        self.credentials = all.into();
        Ok(())
    }

    const fn session(&self) -> Option<Attachment> {
        if let Phase::Session(session) = self.phase { Some(session) } else { None }
    }

    fn query(&self, reads: Vec<Read>) -> Query {
        Query::Read { session: self.session(), credentials: self.credentials.clone(), reads }
    }

    fn read(&self, reads: Vec<Read>) -> Step {
        Step::Read(self.query(reads))
    }

    fn write(&self, ops: Vec<Op>, time_ms: i64) -> Result<Step, Code> {
        let (session, credentials) =
            (self.session().ok_or(Code::NotReadOnly)?, self.credentials.clone());
        Ok(Step::Write(Command::Write {
            session,
            credentials,
            time_ms,
            transactions: Vec::from([ops]),
        }))
    }

    /// Appends the reply to the oldest request without one.
    pub fn on_response(
        &mut self,
        response: Result<Response, RequestError>,
        out: &mut Vec<u8>,
    ) -> Result<(), Disconnect> {
        let (xid, expected) =
            self.pending.pop_front().ok_or(Disconnect("a response has no request"))?;
        let response = response.map(|mut it| {
            it.replies.pop().unwrap_or(Reply { zxid: Revision::ZERO, outcomes: Vec::new() })
        });
        if let Expected::Connect { password, timeout_ms, read_only, is_new } = expected {
            return self.on_connected(response, (&password, timeout_ms, read_only, is_new), out);
        }
        let (outcomes, error) = match response {
            Ok(Reply { zxid, outcomes }) => {
                // Only a node without a leader can be behind its client.
                if zxid.0.cast_signed() < self.zxid && self.phase == Phase::ReadOnly {
                    return Err(Disconnect("the client has seen a higher zxid"));
                }
                self.zxid = self.zxid.max(zxid.0.cast_signed());
                let refusal = failure(&outcomes)
                    .filter(|it| matches!(it, Code::SessionExpired | Code::SessionMoved));
                (outcomes, refusal)
            }
            // A client must be able to log in, and to learn why that failed.
            Err(RequestError::Forbidden(_))
                if matches!(expected, Expected::Known { .. } | Expected::Last { .. }) =>
            {
                (Vec::new(), None)
            }
            Err(RequestError::Forbidden(_)) => (Vec::new(), Some(Code::NoAuth)),
            Err(RequestError::Unavailable(Unavailable::NoSpace)) => {
                (Vec::new(), Some(Code::QuotaExceeded))
            }
            Err(RequestError::Bad(BadRequest::TooLarge)) => {
                (Vec::new(), Some(Code::MarshallingError))
            }
            Err(_) => return Err(Disconnect("the keyspace cannot be used")),
        };
        answer(out, (xid, self.zxid), &expected, &outcomes, error);
        match (error, expected) {
            (Some(Code::SessionExpired | Code::SessionMoved), _) => {
                Err(Disconnect("its session has ended or moved"))
            }
            (_, Expected::Last { error: Some(Code::AuthFailed) }) => Err(Disconnect::AUTH_FAILED),
            (_, Expected::Last { error: Some(_) }) => Err(Disconnect("an operation is unknown")),
            (_, Expected::Last { error: None }) => {
                Err(Disconnect("the client has closed its session"))
            }
            _ => Ok(()),
        }
    }

    fn on_connected(
        &mut self,
        response: Result<Reply, RequestError>,
        (password, asked_ms, read_only, is_new): (&[u8], u64, Option<bool>, bool),
        out: &mut Vec<u8>,
    ) -> Result<(), Disconnect> {
        let mut send = |id: i64, timeout_ms: u64, password: &[u8], is_read_only: bool| {
            frame(out, |out| {
                out.int(0).int(timeout_ms.try_into().unwrap_or(i32::MAX)).long(id).string(password);
                read_only.into_iter().for_each(|_| _ = out.boolean(is_read_only));
            });
        };
        match response.as_ref().map(|it| (it.zxid, it.outcomes.first())) {
            Ok((owner, Some(&Outcome::Connected { id, timeout_ms }))) => {
                (self.phase, self.zxid) =
                    (Phase::Session(Attachment { id, owner }), owner.0.cast_signed());
                send(id, timeout_ms, password, false);
                Ok(())
            }
            Ok((_, Some(Outcome::Failed { code: Code::SessionExpired }))) => {
                send(0, 0, &[0; 16], false);
                Err(Disconnect("its session has expired, or its password is wrong"))
            }
            Ok(_) => Err(Disconnect("the client has seen a higher zxid")),
            // A client that has a session might take the connection for proof that the session is alive.
            Err(RequestError::Unavailable(Unavailable::NoLeader))
                if self.settings.has_read_only_mode && read_only == Some(true) && is_new =>
            {
                self.phase = Phase::ReadOnly;
                send(-1, asked_ms, password, true);
                Ok(())
            }
            Err(_) => Err(Disconnect("no session can begin now")),
        }
    }

    /// Appends a watch event.
    pub fn on_event(&self, change: &Change, out: &mut Vec<u8>) {
        reply::event(out, change.zxid.0.cast_signed(), change.event, &change.path);
    }

    /// Appends the reply to a ping.
    pub fn on_pong(&self, out: &mut Vec<u8>) {
        reply(out, (PING_XID, self.zxid), None, |_| {});
    }
}

impl Disconnect {
    /// The client's credentials were refused.
    pub const AUTH_FAILED: Self = Self("authentication has failed");
}

fn failure(outcomes: &[Outcome]) -> Option<Code> {
    outcomes
        .iter()
        .find_map(|it| if let Outcome::Failed { code } = it { Some(*code) } else { None })
}

/// Appends a reply. `refusal` concerns the whole request.
fn answer(
    out: &mut Vec<u8>,
    header: (i32, i64),
    expected: &Expected,
    outcomes: &[Outcome],
    refusal: Option<Code>,
) {
    let error = refusal.or_else(|| match expected {
        Expected::One { .. } | Expected::Watches => failure(outcomes),
        Expected::Known { result: Err(code), .. } => Some(*code),
        Expected::Last { error } => *error,
        _ => None,
    });
    for outcome in outcomes {
        if let Outcome::Missed { path, event } = outcome {
            reply::event(out, -1, *event, path);
        }
    }
    reply(out, header, error, |out| match expected {
        Expected::One { opcode } => outcomes.iter().for_each(|it| reply::outcome(out, *opcode, it)),
        Expected::Multi { opcode, parts } => reply::multi(out, *opcode, parts, outcomes),
        Expected::Sync { path } => _ = out.string(path),
        Expected::Known { result: Ok(strings), is_list } => {
            if *is_list {
                out.count(strings.len() / 2);
            }
            strings.iter().for_each(|it| _ = out.string(it));
        }
        _ => {}
    });
}

/// Omits the password.
impl core::fmt::Debug for Login {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Login").field("name", &self.name).finish_non_exhaustive()
    }
}
