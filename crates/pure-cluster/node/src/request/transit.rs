//! Accounts for the memory of large responses on their way between nodes.
//!
//! A response passes through background jobs, the event loop and the client's connection. Its
//! [`Reservation`] travels with its bytes, so the memory counts until it is actually freed.

use alloc::sync::Arc;
use base::limits::ENTRY_BYTES_MAX;
use bytes::Bytes;
use core::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use model::{BadRequest, RequestError, Unavailable};

/// The memory that a response may use if no other is in transit, however low the limit is. Watches
/// and rebuilds could otherwise never get past a large revision.
const LONE_BYTES_MIN: usize = 4 * ENTRY_BYTES_MAX;

/// The memory in use for responses in transit. Clones share the same account.
#[derive(Clone, Debug, Default)]
pub(crate) struct TransitMemory(Arc<AtomicUsize>);

/// An account together with the limit that currently applies to it.
#[derive(Clone, Debug)]
pub(crate) struct TransitBudget {
    pub(crate) memory: TransitMemory,
    pub(crate) bytes_max: usize,
    /// The amount by which a response may exceed `bytes_max` if no other is in transit.
    pub(crate) lone_extra_bytes: usize,
}

/// Memory that counts as used until this is dropped.
#[derive(Debug)]
pub(crate) struct Reservation {
    memory: TransitMemory,
    bytes: usize,
}

/// The reason why memory could not be reserved.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Shortage {
    /// The response would not fit even if no other were in transit.
    TooLarge,
    /// Other responses are using the memory.
    Busy,
}

impl From<Shortage> for RequestError {
    fn from(shortage: Shortage) -> Self {
        match shortage {
            Shortage::TooLarge => BadRequest::TooLarge.into(),
            Shortage::Busy => Unavailable::TooManyRequests.into(),
        }
    }
}

impl TransitMemory {
    pub(crate) fn used(&self) -> usize {
        self.0.load(Relaxed)
    }

    /// Returns an empty reservation, which can be resized later.
    pub(crate) fn nothing(&self) -> Reservation {
        Reservation { memory: self.clone(), bytes: 0 }
    }
}

impl TransitBudget {
    /// Returns the limit for a response if no other is in transit.
    pub(crate) fn lone_bytes_max(&self) -> usize {
        self.bytes_max.saturating_add(self.lone_extra_bytes).max(LONE_BYTES_MIN)
    }

    pub(crate) fn reserve(&self, bytes: usize) -> Result<Reservation, Shortage> {
        let mut reserved = self.memory.nothing();
        self.resize(&mut reserved, bytes).map(|()| reserved)
    }

    /// Resizes a reservation, unless it would grow beyond the limit.
    pub(crate) fn resize(&self, reserved: &mut Reservation, bytes: usize) -> Result<(), Shortage> {
        let lone_bytes_max = self.lone_bytes_max();
        let mut used = self.memory.used();
        loop {
            let others = used - reserved.bytes;
            let bytes_max = if others == 0 { lone_bytes_max } else { self.bytes_max };
            if bytes > reserved.bytes && others.saturating_add(bytes) > bytes_max {
                return Err(if bytes > lone_bytes_max {
                    Shortage::TooLarge
                } else {
                    Shortage::Busy
                });
            }
            match self.memory.0.compare_exchange(used, others + bytes, Relaxed, Relaxed) {
                Ok(_) => break,
                Err(changed) => used = changed,
            }
        }
        reserved.bytes = bytes;
        Ok(())
    }
}

impl Reservation {
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Keeps the memory reserved until `data` and all slices of it have been dropped.
    pub(crate) fn attach(self, data: Bytes) -> Bytes {
        struct Reserved {
            data: Bytes,
            _reserved: Reservation,
        }
        impl AsRef<[u8]> for Reserved {
            fn as_ref(&self) -> &[u8] {
                &self.data
            }
        }
        Bytes::from_owner(Reserved { data, _reserved: self })
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.memory.0.fetch_sub(self.bytes, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn budget(bytes_max: usize) -> TransitBudget {
        TransitBudget { memory: TransitMemory::default(), bytes_max, lone_extra_bytes: 0 }
    }

    #[test]
    fn memory_stays_reserved_until_the_last_slice_is_dropped() {
        let budget = budget(100);
        let slice = budget.reserve(60).unwrap().attach("response".into()).slice(2..4);
        assert_eq!(budget.reserve(41).err(), Some(Shortage::Busy));
        assert!(budget.reserve(40).is_ok());
        drop(slice);
        assert_eq!(budget.memory.used(), 0);
    }

    #[test]
    fn only_a_lone_response_may_exceed_a_low_limit() {
        let budget = budget(100);
        assert_eq!(budget.reserve(LONE_BYTES_MIN + 1).err(), Some(Shortage::TooLarge));
        let mut lone = budget.reserve(LONE_BYTES_MIN).unwrap();
        assert_eq!(budget.reserve(1).err(), Some(Shortage::Busy));
        assert_eq!(budget.resize(&mut lone, 99), Ok(()));
        assert!(budget.reserve(1).is_ok());
    }
}
