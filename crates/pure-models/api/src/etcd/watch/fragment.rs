//! Splits large watch responses for clients that enable fragmentation.

use alloc::vec;
use alloc::vec::Vec;
use base::limits::{REQUEST_BYTES, REQUEST_OVERHEAD_BYTES_MAX};
use core::mem;
use prost::Message;
use proto::etcdserverpb::WatchResponse;

/// The size above which a response is split. It matches the default request limit of the server,
/// which clients also accept by default.
pub const PART_BYTES_MAX: usize = REQUEST_BYTES + REQUEST_OVERHEAD_BYTES_MAX;

/// The maximum overhead of an event's tag and length prefix.
const EVENT_FRAME_BYTES_MAX: usize = 11;

/// Splits a response into parts of at most `bytes_max` bytes. Events are never split, so an event
/// that exceeds the limit is sent in a part of its own. All parts but the last have the `fragment`
/// flag set.
#[must_use]
pub fn split(mut whole: WatchResponse, bytes_max: usize) -> Vec<WatchResponse> {
    if whole.events.len() < 2 || whole.encoded_len() <= bytes_max {
        return vec![whole];
    }
    let events = mem::take(&mut whole.events);
    let mut part = WatchResponse { fragment: true, ..whole };
    let capacity = bytes_max.saturating_sub(part.encoded_len());
    let mut parts = Vec::new();
    let mut used = 0;
    for event in events {
        let size = event.encoded_len() + EVENT_FRAME_BYTES_MAX;
        if !part.events.is_empty() && used + size > capacity {
            let events = mem::take(&mut part.events);
            parts.push(WatchResponse { events, ..part.clone() });
            used = 0;
        }
        used += size;
        part.events.push(event);
    }
    parts.push(WatchResponse { fragment: false, ..part });
    parts
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use proptest::prelude::*;
    use proto::mvccpb::Event;
    use proto::mvccpb::KeyValue;

    fn response(sizes: &[usize]) -> WatchResponse {
        let event = |(n, size): (usize, &usize)| Event {
            kv: Some(KeyValue {
                key: Bytes::from(format!("{n}")),
                value: Bytes::from(vec![b'v'; *size]),
                ..KeyValue::default()
            }),
            ..Event::default()
        };
        WatchResponse {
            watch_id: 3,
            events: sizes.iter().enumerate().map(event).collect(),
            ..WatchResponse::default()
        }
    }

    #[test]
    fn response_within_the_limit_is_not_fragmented() {
        let whole = response(&[10, 10, 10]);
        let limit = whole.encoded_len();
        assert_eq!(split(whole.clone(), limit), [whole]);
    }

    #[test]
    fn one_event_is_never_split() {
        let whole = response(&[500]);
        assert_eq!(split(whole.clone(), 100), [whole]);
        let parts = split(response(&[500, 500]), 100);
        assert_eq!(parts.iter().map(|part| part.events.len()).collect::<Vec<_>>(), [1, 1]);
    }

    #[test]
    fn all_fragments_but_the_last_set_the_fragment_flag() {
        let parts = split(response(&[60, 60, 60, 60, 60]), 200);
        assert!(parts.len() > 1);
        let (last, others) = parts.split_last().unwrap();
        assert!(!last.fragment);
        assert!(others.iter().all(|part| part.fragment && part.watch_id == 3));
    }

    proptest! {
        #[test]
        fn fragments_respect_the_limit_and_contain_all_events(
            sizes in prop::collection::vec(0_usize..300, 0..40),
            limit in 0_usize..1000,
        ) {
            let whole = response(&sizes);
            let parts = split(whole.clone(), limit);
            for part in &parts {
                prop_assert!(part.events.len() < 2 || part.encoded_len() <= limit);
            }
            let together: Vec<Event> = parts.into_iter().flat_map(|part| part.events).collect();
            prop_assert_eq!(together, whole.events);
        }
    }
}
