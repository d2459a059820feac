//! Request errors common to all data models, grouped by who can resolve them.

use alloc::vec::Vec;
use base::codec::{Codec, Read, invalid};
use base::codec::{Reader, Writer};

/// The reason why a request did not get a response from its data model. Except for
/// [`RequestError::Unknown`], the request is guaranteed to have had no effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RequestError {
    /// The request is invalid. Retrying will not help.
    Bad(BadRequest),
    /// The request is invalid because it spans multiple shards, and operations are not ordered
    /// across shards.
    SeveralShards(SeveralShards),
    /// The caller is not allowed to make this request.
    Forbidden(Forbidden),
    /// The cluster is temporarily unable to serve the request. It is safe to retry later or on
    /// another node.
    Unavailable(Unavailable),
    /// The request may have taken effect, or may still do so. Only reads and idempotent writes are
    /// safe to retry.
    Unknown(UnknownOutcome),
}

/// Describes the shards spanned by a rejected request. Shards are numbered from 0 within their
/// keyspace.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SeveralShards {
    /// The request's keys are in different shards.
    Keys {
        /// The number of shards involved, which is at least two.
        count: u16,
        /// The lowest shard numbers involved, in ascending order. Only the first `count` elements
        /// are valid.
        lowest: [u16; 4],
    },
    /// The request has a key range that may span all shards. Contains the keyspace's shard count.
    Range(u16),
    /// The request applies to the entire keyspace. Contains the keyspace's shard count.
    Keyspace(u16),
}

impl From<SeveralShards> for RequestError {
    fn from(shards: SeveralShards) -> Self {
        Self::SeveralShards(shards)
    }
}

/// The wire codes for [`SeveralShards`] in the peer protocol.
const SEVERAL_KEYS: u8 = 128;
const SEVERAL_RANGE: u8 = 129;
const SEVERAL_KEYSPACE: u8 = 130;

/// Declares a class of errors. Each variant's discriminant is its wire code in the peer protocol.
macro_rules! errors {
    ($(#[$doc:meta])* $class:ident in $arm:ident { $($(#[$about:meta])* $name:ident = $code:literal => $label:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        #[repr(u8)]
        pub enum $class {
            $($(#[$about])* $name = $code,)*
        }

        impl $class {
            const ALL: &[RequestError] = &[$(RequestError::$arm(Self::$name)),*];

            /// Returns the name of the error. Names are used in metric labels, so they must not
            /// change.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$name => $label,)*
                }
            }
        }

        impl From<$class> for RequestError {
            fn from(why: $class) -> Self {
                Self::$arm(why)
            }
        }
    };
}

errors! {
    /// The reason why a request is invalid.
    BadRequest in Bad {
        /// The request exceeds the size limit.
        TooLarge = 1 => "TooLarge",
        /// The keyspace does not exist, or uses a different data model.
        NoSuchKeyspace = 2 => "NoSuchKeyspace",
        /// Leadership cannot be transferred to the requested node.
        BadTransferee = 3 => "BadTransferee",
        /// The requested shard does not exist in the keyspace.
        NoSuchShard = 20 => "NoSuchShard",
        /// The request specifies a shard, but its shard is determined by its keys or session.
        ShardChosen = 21 => "ShardChosen",
        /// The request specifies a session ID, but in a sharded keyspace the cluster assigns
        /// session IDs.
        SessionIdChosen = 6 => "SessionIdChosen",
        /// An earlier request with this sequence number has taken effect, and its response is no
        /// longer cached.
        SequenceOld = 7 => "SequenceOld",
        /// An earlier write of this client is missing, or the client was evicted.
        SequenceGap = 8 => "SequenceGap",
        /// The session token refers to a log position that the shard has never committed.
        SessionFromFuture = 9 => "SessionFromFuture",
        /// The request requires a newer cluster version. It will work once the upgrade is finished.
        NeedsUpgrade = 22 => "NeedsUpgrade",
        /// The data being imported into a new shard is invalid.
        InvalidItem = 23 => "InvalidItem",
    }
}

errors! {
    /// The reason why a caller was denied access.
    Forbidden in Forbidden {
        /// Authentication is enabled, and the caller is not authenticated.
        Unauthenticated = 32 => "Unauthenticated",
        /// The caller does not have the required permission.
        Denied = 33 => "Denied",
        /// The caller's token is no longer valid.
        TokenInvalid = 34 => "TokenInvalid",
        /// The cluster is closed and has no users, so only an administrator may send this request.
        Closed = 35 => "Closed",
    }
}

errors! {
    /// The reason why a request cannot be served at the moment.
    Unavailable in Unavailable {
        /// No leader was found in time.
        NoLeader = 64 => "NoLeader",
        /// Too many requests are in flight.
        TooManyRequests = 65 => "TooManyRequests",
        /// A disk is full.
        NoSpace = 66 => "NoSpace",
        /// This node is not the leader.
        NotLeader = 67 => "NotLeader",
        /// Too few of the members that would remain are reachable.
        AtRisk = 68 => "AtRisk",
        /// The learner has not caught up with the leader yet.
        LearnerBehind = 69 => "LearnerBehind",
        /// None of the nodes that hold the shard responded. In the peer protocol, this means that
        /// the sender cannot serve the shard.
        Elsewhere = 70 => "Elsewhere",
        /// Permissions were revoked after the caller was authorized. A retry will be authorized
        /// from scratch.
        RightsChanged = 71 => "RightsChanged",
        /// This node cannot confirm that its copy of the users is up to date.
        RightsUnconfirmed = 72 => "RightsUnconfirmed",
        /// This node could not satisfy any of the read's consistency levels in time.
        ConsistencyNotMet = 73 => "ConsistencyNotMet",
        /// A large value needed by the request could not be read from the local disk or from a
        /// peer.
        ValueUnreadable = 74 => "ValueUnreadable",
        /// The keyspace is being copied into new shards.
        Rebuilding = 75 => "Rebuilding",
        /// The request may acquire a lock, and clients that held locks before a restore may not
        /// have noticed yet that they lost them.
        LocksDelayed = 76 => "LocksDelayed",
        /// The shard moved off this node while the read was waiting for large values. This error is
        /// never sent to other nodes.
        Moved = 77 => "Moved",
    }
}

errors! {
    /// The reason why the outcome of a request is unknown.
    UnknownOutcome in Unknown {
        /// The leader changed while the request was in flight.
        LeaderChanged = 96 => "LeaderChanged",
        /// The request did not complete before its deadline.
        TimedOut = 97 => "TimedOut",
        /// The response was lost because a connection failed, or was discarded.
        OutcomeLost = 98 => "OutcomeLost",
        /// This node has stopped.
        Stopped = 99 => "Stopped",
    }
}

impl RequestError {
    /// Returns all errors, including one example of each [`SeveralShards`] variant.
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
