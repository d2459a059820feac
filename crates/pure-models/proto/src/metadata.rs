//! The gRPC metadata keys that Trimaran adds to requests and responses.

use core::fmt;

/// The metadata key that selects the keyspace of a call. If it is absent, the listener's keyspace
/// is used.
pub const KEYSPACE: &str = "trimaran-keyspace";

/// The metadata key for a write's [`Number`]. A write that is retried with the same number is
/// applied only once. The server echoes the key in the response to show that it deduplicates
/// writes.
pub const NUMBER: &str = "trimaran-number";

/// The metadata key for the consistency levels that a `Range` or a read-only `Txn` accepts, such as
/// `linearizable<20ms,eventual` (docs/reference/guarantees.md). In the response, it contains the
/// level that was served.
pub const CONSISTENCY: &str = "trimaran-consistency";

/// The response metadata key for the maximum age of the data, in whole milliseconds or `unknown`.
/// It is only set if the read specified a [`CONSISTENCY`].
pub const AGE: &str = "trimaran-age-ms";

/// The metadata key for a session token. An empty value starts a new session. If a `Range`, `Put`,
/// `DeleteRange` or `Txn` request has this key, the response contains the token for the next call.
pub const SESSION: &str = "trimaran-session";

/// The metadata key that selects one shard by its group ID. It restricts a `Range`, `DeleteRange`,
/// `Watch`, or a `Txn` without puts, to the keys in that shard.
pub const GROUP: &str = "trimaran-group";

/// The metadata key for the consensus protocol in a `Status` response. The etcd message has no such
/// field, and etcd clients ignore the key.
pub const PROTOCOL: &str = "trimaran-protocol";

/// The metadata key for the cluster's random identity, as 16 hexadecimal digits. It is set in
/// responses to `Status` and `GET /version`. A cluster at version 1 has no identity.
pub const IDENTITY: &str = "trimaran-identity";

/// The metadata key for the decimal ID of the member that rejected an auth token. A new member
/// rejects a token that only the other members have extended, and the client must still be able to
/// verify the new member's address.
pub const MEMBER: &str = "trimaran-member";

/// The trailer key for the name of an error's [`Cause`](crate::cause::Cause). It is set on every
/// error.
pub const CAUSE: &str = "trimaran-cause";

/// Identifies an idempotent write by a client ID and a per-shard sequence number, starting at 1.
/// The text form is `CLIENT.SEQUENCE` in decimal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Number {
    /// A random ID chosen by the client.
    pub client: u64,
    /// The sequence number of the previous write plus one. The previous write must have completed.
    pub sequence: u64,
}

impl fmt::Display for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.client, self.sequence)
    }
}

impl Number {
    /// Parses the text form. Returns `None` if it is malformed.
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
