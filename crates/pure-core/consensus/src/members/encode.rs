//! Encodes and decodes the body of a membership entry.

use super::set::Members;
use crate::entry::encode::read_number;
use crate::members::quorum::Voters;
use alloc::vec::Vec;
use base::NodeId;
use base::codec::{CodecError, Reader, Writer, invalid};
use base::limits::{MEMBERS_MAX, VOTERS_MAX};
use bytes::Bytes;

/// The current encoding version. No other version can be decoded.
const VERSION: u8 = 2;

impl Members {
    /// Encodes the membership as the body of a log entry.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut body = Vec::new();
        body.put_u8(VERSION);
        put_ids(&mut body, self.voters.ids());
        put_ids(&mut body, self.next.iter().flat_map(Voters::ids));
        put_ids(&mut body, self.learners.iter().copied());
        body.put_varint(self.by);
        put_ids(&mut body, self.incarnations.iter().map(|(id, _)| *id));
        self.incarnations.iter().for_each(|(_, incarnation)| body.put_varint(*incarnation));
        body.into()
    }

    /// Decodes and validates the body of a membership entry.
    pub fn decode(body: &Bytes) -> Result<Self, CodecError> {
        let mut reader = Reader::new(body.clone());
        let version = reader.u8()?;
        if version != VERSION {
            return invalid("membership version", version);
        }
        let voters = read_ids(&mut reader, VOTERS_MAX)?;
        let next = read_ids(&mut reader, VOTERS_MAX)?;
        let learners = read_ids(&mut reader, MEMBERS_MAX)?;
        let by = read_number(&mut reader, "metadata version")?;
        let named = read_ids(&mut reader, VOTERS_MAX + VOTERS_MAX + MEMBERS_MAX)?;
        let incarnation = |id: NodeId| Ok((id, read_number(&mut reader, "member incarnation")?));
        let incarnations = named.into_iter().map(incarnation).collect::<Result<Vec<_>, _>>()?;
        reader.finish()?;
        if voters.is_empty() || learners.iter().any(|it| voters.contains(it) || next.contains(it)) {
            return invalid("membership", voters.len() as u64);
        }
        let next = (!next.is_empty()).then(|| Voters::majority(next));
        Ok(Self { voters: Voters::majority(voters), next, learners, incarnations, by })
    }
}

fn put_ids(body: &mut Vec<u8>, ids: impl Iterator<Item = NodeId>) {
    let ids: Vec<NodeId> = ids.collect();
    body.put_varint(ids.len() as u64);
    ids.iter().for_each(|id| body.put_u64(id.0));
}

/// Reads a list of at most `most` node IDs, which must be non-zero and strictly ascending.
fn read_ids(reader: &mut Reader, most: usize) -> Result<Vec<NodeId>, CodecError> {
    let count = read_number(reader, "member count")?;
    if count > most as u64 {
        return invalid("member count", count);
    }
    let mut ids: Vec<NodeId> = Vec::new();
    for _ in 0..count {
        let id = NodeId(reader.u64()?);
        if id <= ids.last().copied().unwrap_or(NodeId::ZERO) {
            return invalid("member order", id.0);
        }
        ids.push(id);
    }
    Ok(ids)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::set::tests::members;

    #[test]
    fn members_round_trip_and_invalid_encodings_are_rejected() {
        for all in [members(&[1, 2, 3], &[], &[]), members(&[1, 2], &[2, 3], &[4, 5])] {
            let body = all.encode();
            assert_eq!(Members::decode(&body), Ok(all));
            for cut in 0..body.len() {
                assert!(Members::decode(&body.slice(..cut)).is_err(), "truncated to {cut} bytes");
            }
        }
        let twice = members(&[2, 2], &[], &[]);
        assert!(Members::decode(&twice.encode()).is_err());
        assert!(Members::decode(&members(&[1], &[], &[1]).encode()).is_err());
        assert!(Members::decode(&members(&[], &[], &[1]).encode()).is_err());
    }
}
