//! Replaces the log with a checkpoint, which is transferred outside this crate.

use crate::contract::Outbox;
use crate::entry::Place;
use crate::members::Members;
use crate::replica::role::Roles;
use base::{Lsn, Time, sometimes};

/// The log position of a restored checkpoint, with the log time and membership at that position.
pub(crate) struct RestorePoint {
    pub(crate) place: Place,
    pub(crate) log_time: u64,
    pub(crate) members: Members,
}

/// A replica that can continue from a checkpoint.
pub(crate) trait Restore: Roles {
    /// See `Protocol::takes`.
    fn takes(&self, place: Place) -> bool;

    /// Updates the replica after the state machine has been restored from a checkpoint for which
    /// `takes` returned true.
    fn restore(&mut self, now: Time, checkpoint: RestorePoint, out: &mut Outbox);

    /// Replaces a Raft or Zab log with a checkpoint, and returns the LSN of the restore record. A
    /// leader whose log does not contain the checkpoint's position must have been deposed, so it
    /// steps down.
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
