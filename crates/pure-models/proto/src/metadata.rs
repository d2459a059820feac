//! Trimaran's keys in the metadata of calls and responses.

use core::fmt;

/// The metadata key for a call's keyspace. If it is absent, the keyspace is that of the listener.
pub const KEYSPACE: &str = "trimaran-keyspace";

/// The metadata key for a write's [`Number`]. A write retried with the same number takes effect once. The response
/// echoes it to show that the server deduplicates.
pub const NUMBER: &str = "trimaran-number";

/// The metadata key for the consistency levels that a `Range` or a read-only `Txn` accepts, such as
/// `linearizable<20ms,eventual` (docs/reference/consistency.md). In the response it names the level that was served.
pub const CONSISTENCY: &str = "trimaran-consistency";

/// The metadata key, in the response to a read that named its [`CONSISTENCY`], for how old the data may be: whole
/// milliseconds, or `unknown`.
pub const AGE: &str = "trimaran-age-ms";

/// The metadata key for a session token; an empty value begins a session. The response to a `Range`, `Put`,
/// `DeleteRange` or `Txn` that has this key has the token for the next call.
pub const SESSION: &str = "trimaran-session";

/// The metadata key that names one shard by its group. A `Range`, `DeleteRange`, `Watch` or `Txn` without puts then
/// sees only the keys of that shard.
pub const GROUP: &str = "trimaran-group";

/// The metadata key for the consensus protocol in a `Status` response. etcd's message has no such field, and its
/// clients ignore the key.
pub const PROTOCOL: &str = "trimaran-protocol";

/// In the responses to `Status` and `GET /version`: the random identity of the cluster, as 16 hexadecimal digits. A
/// cluster at version 1 has none.
pub const IDENTITY: &str = "trimaran-identity";

/// In the refusal of an auth token: the id of the member, in decimal. A new member refuses a token that others have extended,
/// and the client must still be able to verify that member's address.
pub const MEMBER: &str = "trimaran-member";

/// In the trailers of every error: the name of its [`Cause`](crate::cause::Cause).
pub const CAUSE: &str = "trimaran-cause";

/// Identifies a write by client id and per-shard sequence number, starting at 1. The text form is `CLIENT.SEQUENCE`
/// in decimal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Number {
    /// A random id that the client picks.
    pub client: u64,
    /// One more than that of the previous write, which must have completed.
    pub sequence: u64,
}

impl fmt::Display for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.client, self.sequence)
    }
}

impl Number {
    /// Parses the text form; `None` if it is malformed.
    #[must_use]
    pub fn read(text: &str) -> Option<Self> {
        let (client, sequence) = text.split_once('.')?;
        Some(Self { client: client.parse().ok()?, sequence: sequence.parse().ok()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn write_number_round_trips_and_malformed_text_is_rejected() {
        for number in [Number { client: 7, sequence: 1 }, Number { client: u64::MAX, sequence: 0 }]
        {
            assert_eq!(Number::read(&number.to_string()), Some(number));
        }
        for none in ["", "7", "7.", ".1", "7.1.2", "-7.1", "18446744073709551616.1"] {
            assert_eq!(Number::read(none), None, "{none}");
        }
    }
}
