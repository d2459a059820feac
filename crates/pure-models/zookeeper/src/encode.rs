//! The binary encoding of commands, queries, responses and changes. Each enum variant is encoded as
//! a tag followed by its fields in order.

use crate::acl::{Acl, Identity, Scheme};
use crate::path::Path;
use crate::request::{Attachment, Command, Mode, Op, Query, Read, WatchKind};
use crate::response::{Change, Child, Code, Event, Outcome, Reply, Response, SessionSummary, Stat};
use alloc::vec::Vec;
use base::codec::{self, Codec, Reader};
use base::{record, variants};
use bytes::Bytes;

impl Codec for Path {
    fn put(&self, out: &mut Vec<u8>) {
        Codec::put(self.bytes(), out);
    }

    fn take(reader: &mut Reader) -> codec::Read<Self> {
        <Bytes as Codec>::take(reader).map(Self::from)
    }

    fn footprint(&self) -> usize {
        self.bytes().footprint()
    }
}

record!(Identity { scheme, id });
record!(Acl { permissions, identity });
record!(Attachment { id, owner });
record!(Reply { zxid, outcomes });
record!(Response { replies });
record!(Child { name, stat });
record!(SessionSummary { id, timeout_ms, ephemerals, paths });
record!(Change { zxid, event, path, acls });
record! {
    Stat { czxid, mzxid, ctime, mtime, version, cversion, aversion, ephemeral_owner, data_length, num_children, pzxid }
}

variants! { Scheme { 1 => World, 2 => Digest, 3 => Ip, 4 => Sasl, 5 => X509, 6 => Super, 7 => SaltedDigest } }
variants! { Mode { 1 => Persistent, 2 => Ephemeral, 3 => Container, 4 => Ttl { ms } } }
variants! { WatchKind { 1 => Data, 2 => Exists, 3 => Children, 4 => Persistent, 5 => Recursive } }
variants! { Event { 1 => Created, 2 => Deleted, 3 => Data, 4 => Children, 5 => Other, 6 => Detached { id } } }

variants! { Command {
    1 => Connect { id, secret, timeout_ms, seen, source },
    2 => Close { session },
    3 => Write { session, credentials, time_ms, transactions },
    4 => Expire { ids },
    5 => Renew { new_leader, ids },
    6 => Clean,
    7 => Configure { text, after },
    8 => WriteQuotas { session, credentials, time_ms, transactions },
    9 => WriteQuotasV4 { session, credentials, time_ms, transactions },
} }

variants! { Op {
    1 => Create { path, data, acls, mode, is_sequential },
    2 => Delete { path, version },
    3 => SetData { path, data, version },
    4 => SetAcl { path, acls, version },
    5 => Check { path, version },
    6 => Fail { code },
} }

variants! { Query {
    1 => Read { session, credentials, reads },
    2 => Renew { id },
    3 => Statistics,
    4 => Sessions { from, sessions_max, paths_max, credentials },
} }

variants! { Read {
    1 => Exists { path, watch },
    2 => Data { path, watch },
    3 => Children { path, watch },
    4 => Acl { path },
    5 => Descendants { path },
    6 => Ephemerals { prefix },
    7 => Watch { path, kind, since },
    8 => FindWatch { path, kinds, remove },
    9 => ChildPage { path, from },
    10 => Denied,
    11 => Configuration,
} }

variants! { Outcome {
    1 => Done,
    2 => Failed { code },
    3 => Created { path, stat },
    4 => Stat { stat },
    5 => Data { data, stat },
    6 => Children { names, stat },
    7 => Acl { acls, stat },
    8 => Paths { paths },
    9 => Count { count },
    10 => Missed { path, event },
    11 => Connected { id, timeout_ms },
    12 => Statistics { znodes, ephemerals, sessions, bytes },
    13 => ChildPage { children, next },
    14 => SessionPage { sessions, next },
} }

variants! { Code {
    2 => RuntimeInconsistency, 3 => DataInconsistency, 5 => MarshallingError, 6 => Unimplemented, 8 => BadArguments,
    13 => NewConfigNoQuorum, 14 => ReconfigInProgress,
    101 => NoNode, 102 => NoAuth, 103 => BadVersion, 108 => NoChildrenForEphemerals, 110 => NodeExists, 111 => NotEmpty,
    112 => SessionExpired, 114 => InvalidAcl, 115 => AuthFailed, 118 => SessionMoved, 119 => NotReadOnly,
    121 => NoWatcher, 123 => ReconfigDisabled, 124 => SessionClosedRequireSaslAuth, 125 => QuotaExceeded, 127 => Throttled,
} }
