//! The errors that a request to any data model can get, sorted by who can do something about them.

use crate::codec::{Codec, Read, invalid};
use alloc::vec::Vec;
use base::codec::{Reader, Writer};

/// Why a request got no response from its data model. Only after [`RequestError::Unknown`] may it have had an effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RequestError {
    /// The request is at fault. Repeating it does not help.
    Bad(BadRequest),
    /// The caller may not do this.
    Forbidden(Forbidden),
    /// The cluster cannot do it now. The request is safe to repeat, later or at another node.
    Unavailable(Unavailable),
    /// The request may have taken effect, or still may. Only a read or a numbered write is safe to repeat.
    Unknown(UnknownOutcome),
}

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
        /// This cluster does not use majority quorums, so its membership cannot change.
        FixedMembership = 4,
        /// The keys span several shards, which cannot execute the request atomically.
        SeveralShards = 5,
        /// It chooses the id of a session, which in a sharded keyspace the cluster assigns.
        SessionIdChosen = 6,
        /// An earlier request with this sequence number has taken effect, and its response is no longer cached.
        SequenceOld = 7,
        /// An earlier write of this client is missing, or the client was evicted.
        SequenceGap = 8,
        /// Its session token names a log position that the shard has never committed.
        SessionFromFuture = 9,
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
        /// This node does not hold the shard and cannot forward the request.
        Elsewhere = 70,
        /// Permissions were revoked after the caller was authorized. A retry is authorized again.
        RightsChanged = 71,
        /// This node cannot confirm that its copy of the users is current.
        RightsUnconfirmed = 72,
        /// This node could meet none of the read's consistency levels in time.
        ConsistencyNotMet = 73,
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
    /// Every error.
    pub fn all() -> impl Iterator<Item = Self> {
        [BadRequest::ALL, Forbidden::ALL, Unavailable::ALL, UnknownOutcome::ALL]
            .into_iter()
            .flatten()
            .copied()
    }

    const fn code(self) -> u8 {
        match self {
            Self::Bad(why) => why as u8,
            Self::Forbidden(why) => why as u8,
            Self::Unavailable(why) => why as u8,
            Self::Unknown(why) => why as u8,
        }
    }
}

impl Codec for RequestError {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u8(self.code());
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        let code = reader.u8()?;
        Self::all().find(|it| it.code() == code).map_or_else(|| invalid("error code", code), Ok)
    }
}
