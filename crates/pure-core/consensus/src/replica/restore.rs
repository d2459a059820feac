//! Replaces the log with a checkpoint, which is transferred outside this crate.

use crate::contract::Outbox;
use crate::entry::Place;
use crate::members::Members;
use crate::replica::role::Roles;
use base::{Lsn, Time, sometimes};

/// The position of a checkpoint that was restored, with the log time and the membership there.
pub(crate) struct RestorePoint {
    pub(crate) place: Place,
    pub(crate) log_time: u64,
    pub(crate) members: Members,
}

/// A replica that can continue from a checkpoint.
pub(crate) trait Restore: Roles {
    /// See `Protocol::takes`.
    fn takes(&self, place: Place) -> bool;

    /// The state machine is now at a checkpoint that this replica takes.
    fn restore(&mut self, now: Time, checkpoint: RestorePoint, out: &mut Outbox);

    /// Replaces a log without gaps by a checkpoint, and returns the write that records it. A leader whose log lacks
    /// that position has been deposed without knowing it.
    fn restore_log(&mut self, now: Time, checkpoint: RestorePoint, out: &mut Outbox) -> Lsn {
        let RestorePoint { place, log_time, members } = checkpoint;
        if self.core().log.place(place.index) == Some(place) {
            sometimes!(RestoreKeptLog);
        } else {
            sometimes!(RestoreVoidedLog);
            if self.leading().is_some() {
                self.follow(now, None, out);
            }
        }
        let core = self.core_mut();
        core.trim.on_restored(place.index);
        core.log.restore(place, log_time, members, out)
    }
}
