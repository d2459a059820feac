//! Defines the resume token of a multi-shard watch.

use crate::error::Error;
use base::checksum::hash64;
use std::fmt::{self, Write};
use std::str::FromStr;

/// A resume token that records the position of a [`ShardWatch`](crate::ShardWatch) in each shard.
///
/// Use `to_string` and `parse` to convert it to and from text, which takes a few bytes per shard.
/// The token is not secret and grants no access.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WatchToken {
    /// A hash of the cluster ID and the group IDs of the shards.
    pub(super) keyspace: u64,
    /// The first undelivered revision of each shard.
    pub(super) next: Vec<i64>,
}

/// Formats the token as `KEYSPACE.REVISION.REVISION…-CHECKSUM`.
impl fmt::Display for WatchToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = format!("{:x}", self.keyspace);
        self.next.iter().try_for_each(|revision| write!(text, ".{revision}"))?;
        write!(f, "{text}-{}", checksum(&text))
    }
}

impl FromStr for WatchToken {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let read = || {
            let (text, _) = text.rsplit_once('-').filter(|(text, sum)| checksum(text) == *sum)?;
            let mut parts = text.split('.');
            let keyspace = u64::from_str_radix(parts.next()?, 16).ok()?;
            // Revision 0 would mean "from now on".
            let next = parts.map(|it| it.parse().ok().filter(|revision: &i64| *revision > 0));
            Some(Self { keyspace, next: next.collect::<Option<_>>()? })
        };
        read().ok_or(Error::BadWatchToken { why: "the watch token is malformed or damaged" })
    }
}

fn checksum(text: &str) -> String {
    format!("{:08x}", hash64(text.as_bytes()) >> 32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watch_token_round_trips_and_a_corrupt_one_is_rejected() {
        let token = WatchToken { keyspace: 0xabc, next: vec![2, 170, i64::MAX] };
        let text = token.to_string();
        assert_eq!(text.parse().ok(), Some(token));
        let cut = (0..text.len()).map(|end| text[..end].to_owned());
        let from_now = WatchToken { keyspace: 1, next: vec![0] }.to_string();
        for damaged in cut.chain([text.replace(".170", ".171"), from_now]) {
            assert!(damaged.parse::<WatchToken>().is_err(), "{damaged}");
        }
    }
}
