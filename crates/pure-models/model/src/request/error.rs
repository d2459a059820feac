//! The errors that a request to any data model can get, sorted by who can do something about them.

use alloc::vec::Vec;
use base::codec::{Codec, Read, invalid};
use base::codec::{Reader, Writer};

/// Why a request got no response from its data model. Only after [`RequestError::Unknown`] may it have had an effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RequestError {
    /// The request is at fault. Repeating it does not help.
    Bad(BadRequest),
    /// The request is at fault: it needs one order of several shards, and they have none.
    SeveralShards(SeveralShards),
    /// The caller may not do this.
    Forbidden(Forbidden),
    /// The cluster cannot do it now. The request is safe to repeat, later or at another node.
    Unavailable(Unavailable),
    /// The request may have taken effect, or still may. Only a read or a numbered write is safe to repeat.
    Unknown(UnknownOutcome),
}

/// The shards that a refused request would have needed. The shards of a keyspace are numbered from 0 on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SeveralShards {
    /// Its keys are in different shards.
    Keys {
        /// How many shards they are in; at least two.
        count: u16,
        /// The lowest numbers of these shards, ascending. Only the first `count` mean something.
        lowest: [u16; 4],
    },
    /// It has a range of keys that may be in any of the keyspace's shards, of which there are so many.
    Range(u16),
    /// It concerns the whole keyspace, which has so many shards.
    Keyspace(u16),
}

impl From<SeveralShards> for RequestError {
    fn from(shards: SeveralShards) -> Self {
        Self::SeveralShards(shards)
    }
}

/// The codes of [`SeveralShards`] between nodes.
const SEVERAL_KEYS: u8 = 128;
const SEVERAL_RANGE: u8 = 129;
const SEVERAL_KEYSPACE: u8 = 130;

/// Declares one class of errors. A variant's number is its code between nodes.
macro_rules! errors {
    ($(#[$doc:meta])* $class:ident in $arm:ident { $($(#[$about:meta])* $name:ident = $code:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        #[repr(u8)]
        pub enum $class {
            $($(#[$about])* $name = $code,)*
        }

        impl $class {
            const ALL: &[RequestError] = &[$(RequestError::$arm(Self::$name)),*];
        }

        impl From<$class> for RequestError {
            fn from(why: $class) -> Self {
                Self::$arm(why)
            }
        }
    };
}

errors! {
    /// What is wrong with a request.
    BadRequest in Bad {
        /// It is larger than allowed.
        TooLarge = 1,
        /// The keyspace does not exist, or has another data model.
        NoSuchKeyspace = 2,
        /// Leadership cannot be transferred to that node.
        BadTransferee = 3,
        /// It names a shard that its keyspace does not have.
        NoSuchShard = 20,
        /// It names a shard, but its keys or its session decide where it belongs.
        ShardChosen = 21,
        /// It chooses the id of a session, which in a sharded keyspace the cluster assigns.
        SessionIdChosen = 6,
        /// An earlier request with this sequence number has taken effect, and its response is no longer cached.
        SequenceOld = 7,
        /// An earlier write of this client is missing, or the client was evicted.
        SequenceGap = 8,
        /// Its session token names a log position that the shard has never committed.
        SessionFromFuture = 9,
        /// A later version than the cluster's has introduced it. It works once the upgrade is finished.
        NeedsUpgrade = 22,
        /// The data for a new shard is not valid.
        InvalidItem = 23,
    }
}

errors! {
    /// Why a caller is rejected.
    Forbidden in Forbidden {
        /// Authentication is enabled, and the caller is not authenticated.
        Unauthenticated = 32,
        /// The caller lacks permission.
        Denied = 33,
        /// The caller's token is no longer valid.
        TokenInvalid = 34,
        /// The cluster is closed and has no users, and only an administrator may send this request.
        Closed = 35,
    }
}

errors! {
    /// Why a request cannot be served now.
    Unavailable in Unavailable {
        /// No leader was found in time.
        NoLeader = 64,
        /// Too many requests are in flight.
        TooManyRequests = 65,
        /// A disk is full.
        NoSpace = 66,
        /// This node does not lead.
        NotLeader = 67,
        /// Too few of the members that would remain are reachable.
        AtRisk = 68,
        /// The learner does not have enough of the log yet.
        LearnerBehind = 69,
        /// No node that holds the shard has answered. Between nodes: the sender cannot serve the shard.
        Elsewhere = 70,
        /// Permissions were revoked after the caller was authorized. A retry is authorized again.
        RightsChanged = 71,
        /// This node cannot confirm that its copy of the users is current.
        RightsUnconfirmed = 72,
        /// This node could meet none of the read's consistency levels in time.
        ConsistencyNotMet = 73,
        /// Neither this node's disk nor a peer gives a large value that the request needs.
        ValueUnreadable = 74,
        /// The keyspace is being copied into new shards.
        Rebuilding = 75,
        /// The request may take a lock, and the holders from before a restore may not have noticed that they have lost theirs.
        LocksDelayed = 76,
        /// The shard has left this node while the read waited for its large values. No node sends it to another.
        Moved = 77,
    }
}

errors! {
    /// Why the outcome of a request is unknown.
    UnknownOutcome in Unknown {
        /// The leader changed while the request was in flight.
        LeaderChanged = 96,
        /// The request was not decided before its deadline.
        TimedOut = 97,
        /// The response was lost with a connection, or was not kept.
        OutcomeLost = 98,
        /// This node has stopped.
        Stopped = 99,
    }
}

impl RequestError {
    /// Every error, with one example of each kind of [`SeveralShards`].
    pub fn all() -> impl Iterator<Item = Self> {
        const SEVERAL: &[RequestError] = &[
            RequestError::SeveralShards(SeveralShards::Keys { count: 2, lowest: [3, 7, 0, 0] }),
            RequestError::SeveralShards(SeveralShards::Range(12)),
            RequestError::SeveralShards(SeveralShards::Keyspace(12)),
        ];
        [BadRequest::ALL, SEVERAL, Forbidden::ALL, Unavailable::ALL, UnknownOutcome::ALL]
            .into_iter()
            .flatten()
            .copied()
    }

    const fn code(self) -> u8 {
        match self {
            Self::Bad(why) => why as u8,
            Self::SeveralShards(SeveralShards::Keys { .. }) => SEVERAL_KEYS,
            Self::SeveralShards(SeveralShards::Range(_)) => SEVERAL_RANGE,
            Self::SeveralShards(SeveralShards::Keyspace(_)) => SEVERAL_KEYSPACE,
            Self::Forbidden(why) => why as u8,
            Self::Unavailable(why) => why as u8,
            Self::Unknown(why) => why as u8,
        }
    }
}

impl Codec for RequestError {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u8(self.code());
        match *self {
            Self::SeveralShards(SeveralShards::Keys { count, lowest }) => {
                [count].into_iter().chain(lowest).for_each(|number| out.put_u16(number));
            }
            Self::SeveralShards(SeveralShards::Range(count) | SeveralShards::Keyspace(count)) => {
                out.put_u16(count);
            }
            _ => {}
        }
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        Ok(match reader.u8()? {
            SEVERAL_KEYS => {
                let count = reader.u16()?;
                let lowest = [reader.u16()?, reader.u16()?, reader.u16()?, reader.u16()?];
                SeveralShards::Keys { count, lowest }.into()
            }
            SEVERAL_RANGE => SeveralShards::Range(reader.u16()?).into(),
            SEVERAL_KEYSPACE => SeveralShards::Keyspace(reader.u16()?).into(),
            code => match Self::all().find(|it| it.code() == code) {
                Some(why) => why,
                None => return invalid("error code", code),
            },
        })
    }
}
