//! The client side of the ZooKeeper wire format, for the requests that this workload sends. It
//! shares no code with `api/zookeeper`, and rejects frames that are truncated or have trailing
//! bytes.

use crate::check::zookeeper::Requested;
use base::Revision;
use bytes::{Buf, BufMut, Bytes};
use zookeeper::{Change, Code, Event, Mode, Op, Outcome, Read, Stat, WatchKind};

const EVENT_XID: i32 = -1;
const PING_XID: i32 = -2;

const DELETE: i32 = 2;
const EXISTS: i32 = 3;
const GET_DATA: i32 = 4;
const SET_DATA: i32 = 5;
const SYNC: i32 = 9;
const PING: i32 = 11;
const GET_CHILDREN2: i32 = 12;
const CHECK: i32 = 13;
const MULTI: i32 = 14;
const CREATE2: i32 = 15;
const REMOVE_WATCHES: i32 = 18;
const MULTI_READ: i32 = 22;
const AUTH: i32 = 100;
const SET_WATCHES2: i32 = 105;
const ADD_WATCH: i32 = 106;
const CLOSE_SESSION: i32 = -11;

/// The watch lists in a `setWatches2` request, in wire order.
pub(super) const WATCH_KINDS: [WatchKind; 5] = [
    WatchKind::Data,
    WatchKind::Exists,
    WatchKind::Children,
    WatchKind::Persistent,
    WatchKind::Recursive,
];

/// The errors that this workload can cause.
const CODES: [(i32, Code); 10] = [
    (-2, Code::RuntimeInconsistency),
    (-101, Code::NoNode),
    (-103, Code::BadVersion),
    (-108, Code::NoChildrenForEphemerals),
    (-110, Code::NodeExists),
    (-111, Code::NotEmpty),
    (-112, Code::SessionExpired),
    (-118, Code::SessionMoved),
    (-121, Code::NoWatcher),
    (-125, Code::QuotaExceeded),
];

/// The fields of a connect request. The response has the same fields, except for `seen`. The
/// session ID is 0 if there is no session.
#[derive(Debug)]
pub(super) struct Handshake {
    pub(super) seen: i64,
    pub(super) timeout_ms: i32,
    pub(super) id: i64,
    pub(super) password: Bytes,
}

/// A frame on an established connection.
#[derive(Debug)]
pub(super) enum Frame {
    /// A watch event. Its ACL is empty.
    Event(Change),
    /// A missed event that is reported in response to `setWatches`. It has no zxid.
    Missed(Outcome),
    Pong {
        zxid: i64,
    },
    Reply {
        xid: i32,
        zxid: i64,
        error: i32,
        body: Input,
    },
}

/// A buffer for encoding the fields of a request.
#[derive(Default)]
struct Output(Vec<u8>);

/// The unread bytes of a frame.
#[derive(Debug)]
pub(super) struct Input(pub(super) Bytes);

pub(super) fn connect(handshake: &Handshake) -> Vec<u8> {
    let mut out = Output::default();
    out.int(0).long(handshake.seen).int(handshake.timeout_ms).long(handshake.id);
    out.string(&handshake.password).boolean(false).frame()
}

pub(super) fn ping() -> Vec<u8> {
    Output::default().int(PING_XID).int(PING).frame()
}

/// Encodes a request. Returns `None` if this module does not support it.
pub(super) fn request(xid: i32, requested: &Requested) -> Option<Vec<u8>> {
    let mut out = Output::default();
    out.int(xid);
    match requested {
        Requested::Connect(_) => return None,
        Requested::Close => out.int(CLOSE_SESSION),
        Requested::Sync => out.int(SYNC).string(b"/"),
        Requested::LogIn => out.int(AUTH).int(0).string(b"digest").string(b"user:password"),
        Requested::SetWatches(reads) => out.int(SET_WATCHES2).watches(reads)?,
        Requested::Write(ops) if is_multi(requested) => out.int(MULTI).multi(ops, Output::op)?,
        Requested::Read(reads) if is_multi(requested) => {
            out.int(MULTI_READ).multi(reads, Output::read)?
        }
        Requested::Write(ops) => out.single(ops.first()?, Output::op)?,
        Requested::Read(reads) => out.single(reads.first()?, Output::read)?,
    };
    Some(out.frame())
}

/// Returns true if the request must be sent as a `multi`. A `check` operation is only valid inside
/// one.
fn is_multi(requested: &Requested) -> bool {
    match requested {
        Requested::Write(ops) => matches!(ops[..], [Op::Check { .. }] | [_, _, ..]),
        Requested::Read(reads) => reads.len() > 1,
        _ => false,
    }
}

/// Appends the body of an operation, and returns its opcode.
type Encode<T> = fn(&mut Output, &T) -> Option<i32>;

impl Output {
    fn int(&mut self, value: i32) -> &mut Self {
        self.0.put_i32(value);
        self
    }

    fn long(&mut self, value: i64) -> &mut Self {
        self.0.put_i64(value);
        self
    }

    fn boolean(&mut self, value: bool) -> &mut Self {
        self.0.put_u8(value.into());
        self
    }

    fn raw(&mut self, bytes: &[u8]) -> &mut Self {
        self.0.put_slice(bytes);
        self
    }

    fn string(&mut self, bytes: &[u8]) -> &mut Self {
        self.int(bytes.len() as i32).raw(bytes)
    }

    fn buffer(&mut self, bytes: Option<&[u8]>) -> &mut Self {
        match bytes {
            Some(bytes) => self.string(bytes),
            None => self.int(-1),
        }
    }

    fn frame(&self) -> Vec<u8> {
        [&(self.0.len() as i32).to_be_bytes(), &self.0[..]].concat()
    }

    fn single<T>(&mut self, item: &T, encode: Encode<T>) -> Option<&mut Self> {
        let mut body = Self::default();
        Some(self.int(encode(&mut body, item)?).raw(&body.0))
    }

    fn multi<T>(&mut self, items: &[T], encode: Encode<T>) -> Option<&mut Self> {
        for item in items {
            let mut body = Self::default();
            self.int(encode(&mut body, item)?).boolean(false).int(-1).raw(&body.0);
        }
        Some(self.int(-1).boolean(true).int(-1))
    }

    fn op(&mut self, op: &Op) -> Option<i32> {
        let (opcode, _) = match op {
            Op::Create { path, data, mode, is_sequential, .. } => {
                let flags = i32::from(*mode == Mode::Ephemeral) + 2 * i32::from(*is_sequential);
                self.string(path.bytes()).buffer(data.as_deref());
                (CREATE2, self.int(1).int(31).string(b"world").string(b"anyone").int(flags))
            }
            Op::Delete { path, version } => (DELETE, self.string(path.bytes()).int(*version)),
            Op::SetData { path, data, version } => {
                (SET_DATA, self.string(path.bytes()).buffer(data.as_deref()).int(*version))
            }
            Op::Check { path, version } => (CHECK, self.string(path.bytes()).int(*version)),
            Op::SetAcl { .. } | Op::Fail { .. } => return None,
        };
        Some(opcode)
    }

    fn read(&mut self, read: &Read) -> Option<i32> {
        let (opcode, _) = match read {
            Read::Exists { path, watch } => (EXISTS, self.string(path.bytes()).boolean(*watch)),
            Read::Data { path, watch } => (GET_DATA, self.string(path.bytes()).boolean(*watch)),
            Read::Children { path, watch } => {
                (GET_CHILDREN2, self.string(path.bytes()).boolean(*watch))
            }
            Read::Watch { path, kind, .. } => {
                (ADD_WATCH, self.string(path.bytes()).int((*kind == WatchKind::Recursive).into()))
            }
            Read::FindWatch { path, kinds, remove: true } => {
                let kind = if kinds[..] == [WatchKind::Recursive] { 5 } else { 4 };
                (REMOVE_WATCHES, self.string(path.bytes()).int(kind))
            }
            _ => return None,
        };
        Some(opcode)
    }

    fn watches(&mut self, reads: &[Read]) -> Option<&mut Self> {
        let Read::Watch { since, .. } = reads.first()? else { return None };
        self.long(*since);
        for wanted in WATCH_KINDS {
            let paths = reads.iter().filter_map(|read| match read {
                Read::Watch { path, kind, .. } if *kind == wanted => Some(path),
                _ => None,
            });
            self.int(paths.clone().count() as i32);
            paths.for_each(|path| _ = self.string(path.bytes()));
        }
        Some(self)
    }
}

impl Input {
    fn int(&mut self) -> Option<i32> {
        self.0.try_get_i32().ok()
    }

    fn long(&mut self) -> Option<i64> {
        self.0.try_get_i64().ok()
    }

    fn boolean(&mut self) -> Option<bool> {
        self.0.try_get_u8().ok().map(|byte| byte != 0)
    }

    fn buffer(&mut self) -> Option<Option<Bytes>> {
        match self.int()? {
            -1 => Some(None),
            length => {
                let length = usize::try_from(length).ok().filter(|it| *it <= self.0.len())?;
                Some(Some(self.0.split_to(length)))
            }
        }
    }

    /// Reads a length-prefixed string, or the next of several frames.
    pub(super) fn string(&mut self) -> Option<Bytes> {
        self.buffer()?
    }

    fn stat(&mut self) -> Option<Stat> {
        Some(Stat {
            czxid: self.long()?,
            mzxid: self.long()?,
            ctime: self.long()?,
            mtime: self.long()?,
            version: self.int()?,
            cversion: self.int()?,
            aversion: self.int()?,
            ephemeral_owner: self.long()?,
            data_length: self.int()?,
            num_children: self.int()?,
            pzxid: self.long()?,
        })
    }

    fn finish<T>(self, value: T) -> Option<T> {
        self.0.is_empty().then_some(value)
    }

    /// Decodes the response to a connect request.
    pub(super) fn handshake(mut self) -> Option<Handshake> {
        self.int().filter(|version| *version == 0)?;
        let timeout_ms = self.int()?;
        let id = self.long()?;
        let password = self.string()?;
        self.boolean().filter(|is_read_only| !is_read_only)?;
        self.finish(Handshake { seen: 0, timeout_ms, id, password })
    }

    /// Decodes any frame after the handshake.
    pub(super) fn frame(mut self) -> Option<Frame> {
        let xid = self.int()?;
        let zxid = self.long()?;
        match (xid, self.int()?) {
            (PING_XID, 0) => self.finish(Frame::Pong { zxid }),
            (EVENT_XID, 0) => {
                let events = [Event::Created, Event::Deleted, Event::Data, Event::Children];
                let event = *events.get(usize::try_from(self.int()? - 1).ok()?)?;
                self.int().filter(|state| *state == 3)?;
                let path = self.string()?.into();
                self.finish(match u64::try_from(zxid).map(Revision) {
                    Ok(zxid) => Frame::Event(Change { zxid, event, path, acls: [].into() }),
                    Err(_) => Frame::Missed(Outcome::Missed { path, event }),
                })
            }
            (_, error) => Some(Frame::Reply { xid, zxid, error, body: self }),
        }
    }

    /// Decodes the body of a reply with the given error code. A `setWatches` reply has no outcomes.
    pub(super) fn outcomes(mut self, requested: &Requested, error: i32) -> Option<Vec<Outcome>> {
        let outcomes = match requested {
            _ if error != 0 => vec![failure(error)?],
            Requested::Connect(_) => return None,
            Requested::Close => vec![Outcome::Done],
            Requested::Sync => self.string().filter(|path| path == "/").map(|_| Vec::new())?,
            Requested::LogIn | Requested::SetWatches(_) => Vec::new(),
            Requested::Write(ops) if is_multi(requested) => self.multi(ops, Output::op)?,
            Requested::Read(reads) if is_multi(requested) => self.multi(reads, Output::read)?,
            Requested::Write(ops) => vec![self.outcome(Output::default().op(ops.first()?)?)?],
            Requested::Read(reads) => vec![self.outcome(Output::default().read(reads.first()?)?)?],
        };
        self.finish(outcomes)
    }

    fn multi<T>(&mut self, items: &[T], encode: Encode<T>) -> Option<Vec<Outcome>> {
        let mut outcomes = Vec::new();
        for item in items {
            let opcode = encode(&mut Output::default(), item)?;
            outcomes.push(match (self.int()?, self.boolean()?, self.int()?) {
                (-1, false, 0) => self.int().filter(|it| *it == 0).map(|_| Outcome::Done)?,
                (-1, false, error) => failure(self.int().filter(|it| *it == error)?)?,
                (kind, false, 0) if kind == opcode => self.outcome(opcode)?,
                _ => return None,
            });
        }
        ((self.int()?, self.boolean()?, self.int()?) == (-1, true, -1)).then_some(outcomes)
    }

    fn outcome(&mut self, opcode: i32) -> Option<Outcome> {
        Some(match opcode {
            CREATE2 => Outcome::Created { path: self.string()?, stat: self.stat()? },
            EXISTS | SET_DATA => Outcome::Stat { stat: self.stat()? },
            GET_DATA => Outcome::Data { data: self.buffer()?, stat: self.stat()? },
            GET_CHILDREN2 => {
                let names = (0..self.int()?).map(|_| self.string()).collect::<Option<_>>()?;
                Outcome::Children { names, stat: self.stat()? }
            }
            ADD_WATCH => self.int().filter(|error| *error == 0).map(|_| Outcome::Done)?,
            _ => Outcome::Done,
        })
    }
}

fn failure(error: i32) -> Option<Outcome> {
    CODES.iter().find(|(number, _)| *number == error).map(|(_, code)| (*code).into())
}
