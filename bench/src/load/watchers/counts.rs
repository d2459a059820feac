//! Counts watch events without fully decoding them.

use crate::load::error::CallError;
use bytes::Bytes;
use prost::DecodeError;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use std::collections::BTreeMap;

#[derive(Default, Debug)]
pub(crate) struct EventCounts {
    pub(crate) responses: u64,
    pub(crate) events: u64,
    pub(crate) bytes: u64,
    /// The number of events that skipped a revision. Only meaningful if all writes are being
    /// watched.
    pub(crate) gaps: u64,
    /// The last revision seen by each watcher.
    pub(crate) last: BTreeMap<i64, i64>,
}

impl EventCounts {
    pub(crate) fn add(&mut self, message: &Bytes) -> Result<(), CallError> {
        let mut summary = ResponseSummary::default();
        response(message, &mut summary).map_err(|_| CallError::BadResponse)?;
        self.responses += 1;
        self.bytes += message.len() as u64;
        let last = self.last.entry(summary.id).or_default();
        for revision in summary.revisions {
            self.events += 1;
            // A revision may have several events.
            self.gaps += u64::from(revision != *last && revision != *last + 1);
            *last = revision;
        }
        if summary.canceled { Err(CallError::Watch) } else { Ok(()) }
    }
}

#[derive(Default, Debug)]
struct ResponseSummary {
    id: i64,
    canceled: bool,
    revisions: Vec<i64>,
}

/// Scans an encoded `WatchResponse` into `summary`.
fn response(message: &[u8], summary: &mut ResponseSummary) -> Result<(), DecodeError> {
    fields(message, |field, value| {
        match (field, value) {
            (2, Value::Number(id)) => summary.id = id.cast_signed(),
            (4, Value::Number(canceled)) => summary.canceled = canceled != 0,
            (11, Value::Bytes(event)) => summary.revisions.extend(revision(event)?),
            _ => {}
        }
        Ok(())
    })
}

/// Returns the `mod_revision` of an encoded `Event`.
fn revision(event: &[u8]) -> Result<Option<i64>, DecodeError> {
    let mut revision = None;
    fields(event, |field, value| match (field, value) {
        (2, Value::Bytes(pair)) => fields(pair, |field, value| {
            if let (3, Value::Number(number)) = (field, value) {
                revision = Some(number.cast_signed());
            }
            Ok(())
        }),
        _ => Ok(()),
    })?;
    Ok(revision)
}

enum Value<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

fn fields<'a>(
    mut rest: &'a [u8],
    mut visit: impl FnMut(u32, Value<'a>) -> Result<(), DecodeError>,
) -> Result<(), DecodeError> {
    while !rest.is_empty() {
        let (field, kind) = decode_key(&mut rest)?;
        match kind {
            WireType::Varint => visit(field, Value::Number(decode_varint(&mut rest)?))?,
            WireType::LengthDelimited => {
                let length = usize::try_from(decode_varint(&mut rest)?).unwrap_or(usize::MAX);
                match rest.split_at_checked(length) {
                    Some((value, behind)) => {
                        rest = behind;
                        visit(field, Value::Bytes(value))?;
                    }
                    // The field is truncated. Decode an empty buffer to produce a `DecodeError`.
                    None => drop(decode_varint(&mut &[][..])?),
                }
            }
            _ => skip_field(kind, field, &mut rest, DecodeContext::default())?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::wire::WatchResponse;
    use prost::Message;

    fn response(id: i64, revisions: &[i64]) -> Bytes {
        let mut response = WatchResponse { watch_id: id, ..WatchResponse::default() };
        for revision in revisions {
            response.events.push(Default::default());
            if let Some(event) = response.events.last_mut() {
                let pair = event.kv.get_or_insert_default();
                pair.mod_revision = *revision;
                pair.value = vec![b'v'; 300].into();
            }
        }
        response.encode_to_vec().into()
    }

    #[test]
    fn events_and_gaps_are_counted() {
        let mut counts =
            EventCounts { last: BTreeMap::from([(0, 4), (300, 4)]), ..EventCounts::default() };
        for (id, revisions) in [(0, &[5, 5, 6][..]), (300, &[5]), (300, &[6, 8]), (0, &[6])] {
            assert_eq!(counts.add(&response(id, revisions)), Ok(()));
        }
        assert_eq!((counts.responses, counts.events, counts.gaps), (4, 7, 1));
        assert_eq!(counts.last, BTreeMap::from([(0, 6), (300, 8)]));
        let end = WatchResponse { canceled: true, ..WatchResponse::default() };
        assert_eq!(counts.add(&end.encode_to_vec().into()), Err(CallError::Watch));
        let cut = response(0, &[7]);
        assert_eq!(counts.add(&cut.slice(..cut.len() - 1)), Err(CallError::BadResponse));
    }
}
