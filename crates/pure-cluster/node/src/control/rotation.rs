//! Rotates the data directory's encryption keys while the node keeps serving.
//!
//! A file becomes unreadable if its key is missing from the key file. So a new key must be durable
//! before anything is encrypted with it, and an old key must be kept as long as any file or running
//! job may still use it.
//!
//! A rotation has three steps:
//!
//! 1. Write the new data key to the key file, and start a new log segment with it.
//! 2. Repeatedly scan (*survey*) the directory for data that is still encrypted with an old key.
//!    The groups that own this data write new checkpoints, which replace their old files and
//!    release their old log segments.
//! 3. When a survey finds nothing, remove the old keys from the key file.
//!
//! All progress can be derived from the key file and the directory, so a rotation resumes
//! automatically after a restart.

use crate::event::{Action, EncryptionStatus, Note, Rotation, RotationProgress};
use crate::host::ReplicaHost;
use crate::host::space::pending_writes;
use crate::job::JobKind;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use base::cipher::KeyId;
use base::{GroupId, Time};
use core::time::Duration;
use journal::checkpoint::ValueFiles;
use journal::disk::DiskError;
use journal::keyring::{KEYS_MAX, Keyring};
use journal::survey::{Findings, Survey};

const SURVEY_DELAY_MAX: Duration = Duration::from_secs(5);

/// The node's encryption keys and the state of any rotation in progress.
#[derive(Debug)]
pub(crate) struct KeyRotation {
    /// The keys in the key file. Every new key file must include the current key from this set
    /// (I245).
    keys: Keyring,
    /// Pending rotation requests. The driver sends one at a time.
    requests: VecDeque<Rotation>,
    /// The running job. Only one runs at a time, so writes to the key file cannot be reordered
    /// (I245).
    task: Option<Task>,
    survey_at: Time,
    progress: Option<RotationProgress>,
    handled: u64,
    failure: Option<String>,
}

#[derive(Debug)]
enum Task {
    /// Writes these keys to the key file.
    Store { keys: Keyring, is_requested: bool },
    /// Scans for files that use an old key. The survey is final if no old key was in use when it
    /// started, since no such file can be created afterwards.
    Survey { is_final: bool },
}

impl KeyRotation {
    pub(crate) const fn new(keys: Keyring) -> Self {
        Self {
            keys,
            requests: VecDeque::new(),
            task: None,
            survey_at: Time::ZERO,
            progress: None,
            handled: 0,
            failure: None,
        }
    }

    pub(crate) fn status(&self) -> EncryptionStatus {
        EncryptionStatus {
            master_key: self.keys.master(),
            data_key: self.keys.current().id(),
            has_plaintext: self.keys.master().is_none()
                || self.keys.former().any(|it| it == KeyId::PLAIN),
            is_rotating: self.keys.is_rotating(),
            progress: self.progress,
            handled: self.handled,
            failure: self.failure.clone(),
        }
    }

    pub(crate) fn request(&mut self, rotation: Rotation) {
        self.requests.push_back(rotation);
    }

    /// Starts the next job if one is due. A survey is briefly delayed while checkpoints are being
    /// written, because it would find little progress.
    pub(super) fn advance(&mut self, host: &ReplicaHost, now: Time, out: &mut Vec<Action>) {
        if self.task.is_some() {
            return;
        }
        let are_idle = || !host.groups.awake().any(|it| it.checkpoints.stored.is_writing());
        if let Some(rotation) = self.requests.pop_front() {
            if let Some(why) = self.rejection(host, &rotation) {
                return self.respond(Some(why), out);
            }
            let keys = self.keys.with_master(&rotation.master);
            self.store(if rotation.renews_data_key { keys.rotated() } else { keys }, true, out);
        } else if self.keys.is_rotating()
            && self.survey_at <= now
            && (now.since(self.survey_at) > SURVEY_DELAY_MAX || are_idle())
        {
            self.task = Some(Task::Survey { is_final: !self.keys.is_former_in_use() });
            out.push(Action::job(JobKind::Survey(Survey::new(self.keys.current().id()))));
        }
    }

    /// Returns the reason for rejecting a rotation, if any. A new data key requires every chunk to
    /// be rewritten, which would block all writes on a nearly full disk.
    fn rejection(&self, host: &ReplicaHost, rotation: &Rotation) -> Option<String> {
        let needed = pending_writes(&host.groups, &host.disk).largest_checkpoint
            + host.disk.wal.segment_bytes();
        if self.keys.master().is_none() {
            Some("this member was started without an encryption key".into())
        } else if !rotation.renews_data_key {
            None
        } else if self.keys.former().len() + 1 >= KEYS_MAX {
            Some("too many key rotations are already in progress".into())
        } else {
            let account = &host.disk.space.account;
            let free = account.recovery_bytes().saturating_sub(account.rebuild().size.disk);
            (free < needed).then(|| {
                format!(
                    "not enough disk space to rotate the data key: {needed} bytes are required, \
                     but only {free} are available"
                )
            })
        }
    }

    fn store(&mut self, keys: Keyring, is_requested: bool, out: &mut Vec<Action>) {
        let in_use = self.keys.current().id();
        base::invariant!(
            I245,
            keys.current().id() == in_use || keys.former().any(|it| it == in_use)
        );
        base::invariant!(I245, self.task.is_none());
        out.push(Action::job(JobKind::StoreKeys(journal::keys::write(&keys))));
        self.task = Some(Task::Store { keys, is_requested });
    }

    fn respond(&mut self, failure: Option<String>, out: &mut Vec<Action>) {
        self.handled += 1;
        self.failure = failure;
        self.report(out);
    }

    fn report(&self, out: &mut Vec<Action>) {
        out.push(Action::Note(Note::Encryption(self.status().into())));
    }

    /// Handles the result of writing the key file. If the disk was full, the file is unchanged.
    pub(super) fn on_stored(
        &mut self,
        host: &mut ReplicaHost,
        result: Result<(), DiskError>,
        out: &mut Vec<Action>,
    ) {
        let Some(Task::Store { keys, is_requested }) = self.task.take() else { return };
        if result.is_ok() {
            self.progress = self
                .progress
                .filter(|_| keys.is_rotating() && keys.current() == self.keys.current());
            host.disk.wal.set_keys(&keys);
            host.disk.values.files = ValueFiles::new(host.own.owner, &keys);
            self.keys = keys;
        }
        match result {
            result if is_requested => self.respond(result.err().map(|why| why.to_string()), out),
            Ok(()) => self.report(out),
            Err(_) => {}
        }
    }

    /// Handles the result of a survey, and returns the groups that need to write checkpoints.
    pub(super) fn on_surveyed(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        found: &Findings,
        out: &mut Vec<Action>,
    ) -> BTreeSet<GroupId> {
        let Some(Task::Survey { is_final }) = self.task.take() else { return BTreeSet::new() };
        self.survey_at = now + host.election_timeout() / 2;
        let left_bytes =
            found.checkpoint_bytes + found.quarantined_bytes + host.disk.wal.former_key_bytes();
        if base::mutant!(
            KeyDroppedEarly,
            left_bytes == 0 && is_final,
            host.disk.wal.former_key_bytes() == 0
        ) {
            base::sometimes!(KeyRotated);
            self.store(self.keys.without_former(), false, out);
            return BTreeSet::new();
        }
        let total_bytes = found.total_bytes.max(left_bytes);
        let progress = Some(RotationProgress {
            left_bytes,
            total_bytes,
            awaits_repair: found.quarantined_bytes > 0,
        });
        if core::mem::replace(&mut self.progress, progress) != progress {
            self.report(out);
        }
        for (group, slot) in &found.slots {
            if let Some(replica) = host.groups.get_mut(*group) {
                replica.checkpoints.stored.on_former_key(*slot);
            }
        }
        let groups = found.slots.iter().map(|(group, _)| *group);
        groups.chain(host.disk.wal.groups_under_former_keys()).collect()
    }
}
