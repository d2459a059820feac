//! Member alarms (`NOSPACE` and `CORRUPT`) and the commands that they block.
//!
//! Alarms are raised and cleared through the log, so every replica rejects the same commands.

use crate::error::KvError;
use crate::request::quota::cost;
use crate::request::{AlarmChange, Command};
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use base::limits::ALARMS_MAX;
use model::digest::digest;
use model::{Alarm, AlarmKind};

/// The active alarms.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Alarms(BTreeSet<Alarm>);

impl Alarms {
    /// Raises or clears an alarm. Returns the affected alarms.
    pub(crate) fn change(&mut self, change: &AlarmChange) -> Vec<Alarm> {
        let of_kind = self.0.iter().filter(|alarm| alarm.kind == change.alarm.kind).count();
        let done = if change.raise {
            base::sometimes!(AlarmRaised);
            // Limit the number of alarms, since callers can use arbitrary member IDs and all alarms
            // must fit in one snapshot chunk.
            if of_kind < ALARMS_MAX {
                self.0.insert(change.alarm);
            }
            true
        } else {
            self.0.remove(&change.alarm)
        };
        done.then_some(change.alarm).into_iter().collect()
    }

    pub(crate) fn list(&self) -> Vec<Alarm> {
        self.0.iter().copied().collect()
    }

    /// Returns true if any member has an alarm of this kind.
    pub(crate) fn is_active(&self, kind: AlarmKind) -> bool {
        self.0.iter().any(|alarm| alarm.kind == kind)
    }

    /// Rejects commands that need space while `NoSpace` is active, and all writes while `Corrupt`
    /// is active. Clearing an alarm is always allowed.
    pub(crate) fn admit(&self, command: &Command) -> Result<(), KvError> {
        if self.0.is_empty() {
            Ok(())
        } else if self.is_active(AlarmKind::Corrupt) && writes(command) {
            Err(KvError::Corrupt)
        } else if self.is_active(AlarmKind::NoSpace) && cost(command) > 0 {
            Err(KvError::NoSpace)
        } else {
            Ok(())
        }
    }

    pub(crate) fn digest(&self) -> u64 {
        let one = |alarm: &Alarm| digest(&[alarm.member, alarm.kind as u64]);
        self.0.iter().map(one).fold(0, u64::wrapping_add)
    }
}

fn writes(command: &Command) -> bool {
    match command {
        // Allow lease renewals, so that lock holders can keep their locks.
        Command::Alarm(_) | Command::LeaseRenew { .. } => false,
        Command::Txn(txn) => !txn.is_read(),
        _ => true,
    }
}
