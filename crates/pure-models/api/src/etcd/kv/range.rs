//! Interprets etcd's conventions for key ranges, revisions, limits and sort orders.

use crate::etcd::error::Status;
use crate::etcd::header::signed;
use base::{Revision, mutant};
use bytes::Bytes;
use etcd::{KeyRange, REVISION_OF_SEVERAL, Sort, SortTarget};
use proto::etcdserverpb::range_request::{SortOrder, SortTarget as WireTarget};

/// The special range end that means "no upper bound".
const NO_END: &[u8] = b"\0";

/// The sort order of a query.
pub type SortChoice = Option<(SortTarget, Option<Sort>)>;

/// Returns the range described by `key` and `range_end`. The keys are copied so that they do not
/// keep the receive buffer alive.
#[must_use]
pub fn keys(key: &[u8], range_end: &[u8]) -> KeyRange {
    let start = Bytes::copy_from_slice(key);
    match range_end {
        [] => KeyRange::One(start),
        NO_END if mutant!(OpenRangeEndTakenAsKey, true, false) => KeyRange::From(start),
        end => KeyRange::Span { start, end: Bytes::copy_from_slice(end) },
    }
}

/// Like [`keys`], but rejects an empty key.
pub fn keys_given(key: &[u8], range_end: &[u8]) -> Result<KeyRange, Status> {
    if key.is_empty() {
        return Err(Status::EMPTY_KEY);
    }
    Ok(keys(key, range_end))
}

/// The context of a range request, which determines the meaning of a negative revision.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RangeContext {
    /// A standalone request, where zero and all negative revisions mean the current revision.
    Alone,
    /// An operation in a transaction, where only zero means the current revision. Negative
    /// revisions are treated as compacted.
    InTxn,
}

/// Converts a requested revision. Returns `None` for the current revision.
#[must_use]
pub fn revision(number: i64, context: RangeContext) -> Option<Revision> {
    match (u64::try_from(number), context) {
        (Ok(0), _) | (Err(_), RangeContext::Alone) => None,
        (Ok(number), _) => Some(Revision(number)),
        (Err(_), RangeContext::InTxn) => Some(Revision::ZERO),
    }
}

/// Rejects the placeholder revision used in multi-shard responses, as well as the adjacent
/// revisions that clients derive from it.
pub fn check_revision(number: i64) -> Result<(), Status> {
    let several = signed(REVISION_OF_SEVERAL.0);
    let used = (several - 1..=several + 1).contains(&number);
    if used { Err(Status::REVISION_OF_SEVERAL) } else { Ok(()) }
}

/// Converts the wire values for the sort order and target. `bounded` is true if the request also
/// filters by revision. In that case etcd reads the entire range, so its quirk of truncating before
/// sorting does not apply.
pub fn sort(order: i32, target: i32, bounded: bool) -> Result<SortChoice, Status> {
    let order = SortOrder::try_from(order).map_err(|_| Status::INVALID_SORT)?;
    let target = WireTarget::try_from(target).map_err(|_| Status::INVALID_SORT)?;
    let target = match target {
        WireTarget::Key => SortTarget::Key,
        WireTarget::Version => SortTarget::Version,
        WireTarget::Create => SortTarget::Create,
        WireTarget::Mod => SortTarget::Modified,
        WireTarget::Value => SortTarget::Value,
    };
    let sorted = |descending| Some((target, Some(Sort { target, descending })));
    Ok(match (order, target) {
        // Ranges are returned in key order by default.
        (SortOrder::None | SortOrder::Ascend, SortTarget::Key) => None,
        (SortOrder::None, _) if !bounded => Some((target, None)),
        (SortOrder::None | SortOrder::Ascend, _) => sorted(false),
        (SortOrder::Descend, _) => sorted(true),
    })
}

/// Converts a limit. Zero and negative values mean no limit.
#[must_use]
pub fn limit(number: i64) -> u64 {
    u64::try_from(number).unwrap_or(0)
}

/// Converts inclusive revision bounds, where 0 means unbounded. A negative upper bound must match
/// nothing, so it becomes 1, the revision of the empty store.
#[must_use]
pub fn bounds(min: i64, max: i64) -> (u64, u64) {
    (u64::try_from(min).unwrap_or(0), u64::try_from(max).unwrap_or(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(text: &'static [u8]) -> Bytes {
        Bytes::from_static(text)
    }

    #[test]
    fn empty_range_end_selects_one_key() {
        assert_eq!(keys(b"a", b""), KeyRange::One(bytes(b"a")));
    }

    #[test]
    fn zero_byte_range_end_selects_all_keys_from_the_start_key() {
        assert_eq!(keys(b"a", b"\0"), KeyRange::From(bytes(b"a")));
        assert_eq!(keys(b"\0", b"\0"), KeyRange::From(bytes(b"\0")));
    }

    #[test]
    fn other_range_end_is_kept_as_the_end_even_if_the_range_is_empty() {
        for end in [&b"b"[..], b"a", b"0", b"\0\0"] {
            let span = KeyRange::Span { start: bytes(b"a"), end: Bytes::copy_from_slice(end) };
            assert_eq!(keys(b"a", end), span);
        }
    }

    #[test]
    fn empty_key_is_rejected_where_a_key_is_required() {
        assert_eq!(keys_given(b"", b"\0"), Err(Status::EMPTY_KEY));
        assert_eq!(keys_given(b"a", b""), Ok(KeyRange::One(bytes(b"a"))));
    }

    #[test]
    fn key_is_copied_out_of_the_receive_buffer() {
        let buffer = bytes(b"a whole receive buffer");
        let KeyRange::One(key) = keys(&buffer.slice(2..7), b"") else { panic!("one key") };
        assert!(!buffer.as_ptr_range().contains(&key.as_ptr()));
    }

    #[test]
    fn negative_revision_means_latest_except_inside_a_transaction() {
        //           number  alone              inside
        let table = [
            (0, None, None),
            (-1, None, Some(Revision::ZERO)),
            (i64::MIN, None, Some(Revision::ZERO)),
            (1, Some(Revision(1)), Some(Revision(1))),
            (i64::MAX, Some(Revision(i64::MAX as u64)), Some(Revision(i64::MAX as u64))),
        ];
        for (number, alone, inside) in table {
            assert_eq!(revision(number, RangeContext::Alone), alone);
            assert_eq!(revision(number, RangeContext::InTxn), inside);
        }
    }

    #[test]
    fn every_sort_order_and_target_is_converted() {
        use SortTarget::{Create, Key, Modified, Value, Version};
        for (number, target) in [Key, Version, Create, Modified, Value].into_iter().enumerate() {
            let number = number as i32;
            let sorted = |descending| Some((target, Some(Sort { target, descending })));
            let (none, ascending) =
                if target == Key { (None, None) } else { (Some((target, None)), sorted(false)) };
            assert_eq!(sort(0, number, false), Ok(none));
            assert_eq!(sort(0, number, true), Ok(ascending));
            assert_eq!(sort(1, number, false), Ok(ascending));
            assert_eq!(sort(2, number, false), Ok(sorted(true)));
        }
    }

    #[test]
    fn unknown_sort_order_or_target_is_rejected() {
        for (order, target) in [(3, 0), (-1, 0), (0, 5), (0, -1), (i32::MAX, i32::MIN)] {
            assert_eq!(sort(order, target, false), Err(Status::INVALID_SORT));
        }
    }

    #[test]
    fn negative_limits_and_revision_bounds_are_normalized() {
        assert_eq!((limit(0), limit(-5), limit(5)), (0, 0, 5));
        assert_eq!(bounds(0, 0), (0, 0));
        assert_eq!(bounds(3, 9), (3, 9));
        assert_eq!(bounds(-3, 0), (0, 0));
        assert_eq!(bounds(0, -1), (0, 1));
    }
}
