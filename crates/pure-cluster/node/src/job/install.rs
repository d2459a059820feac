//! The job that installs a fetched checkpoint by building its state and writing its manifest.
//!
//! Each chunk is read back and verified, so the state is guaranteed to match what is on disk. Value
//! chunks are only checked for existence, because reading all of them on every attempt could keep a
//! follower from ever catching up. They were verified on arrival, and the scrubber checks them
//! next.

use super::outcome::{BuiltState, InstallError, Outcome, StoredCheckpoint};
use super::values::ValueChunks;
use crate::state::machine::GroupMachine;
use crate::state::restore::{StateRestore, StateRestoreError};
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use base::GroupId;
use bytes::Bytes;
use journal::checkpoint::{self, Chunk, Contents, SlotFiles, ValueFiles};
use journal::disk::{DiskError, DiskOp};

/// The steps that an install job performs. A large state is installed by two jobs, so that the old
/// state can be freed in between.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum InstallSteps {
    /// Builds the state, then writes the manifest.
    All,
    /// Verifies the chunks and writes the manifest, after which building the state is unlikely to
    /// fail.
    Store,
    /// Builds the state from a checkpoint that has already been stored.
    Build,
}

/// A checkpoint that is being installed.
#[derive(Debug)]
pub(crate) struct Install {
    files: SlotFiles,
    contents: Contents,
    /// The value files to check for. Set to `None` once that check is done.
    value_files: Option<ValueFiles>,
    value_chunks: ValueChunks,
    /// The number of chunks read so far.
    read: usize,
    /// The chunks that are damaged or missing. The manifest is only written if this is empty
    /// (I222).
    damaged: Vec<Chunk>,
    steps: InstallSteps,
    state: InstallStage,
}

#[derive(Debug)]
enum InstallStage {
    Building(Box<StateRestore>),
    Unreadable(StateRestoreError),
    /// The state has been built. Writing the manifest commits the checkpoint.
    Built(Box<GroupMachine>),
    /// The chunks have been verified, but no state was built.
    Verified,
    Failed,
}

impl Install {
    /// Creates an install job. Every chunk in `contents` should have a file in `files`, which the
    /// job verifies.
    pub(crate) fn new(
        files: SlotFiles,
        values: &ValueFiles,
        contents: Contents,
        steps: InstallSteps,
    ) -> Self {
        let state =
            InstallStage::Building(Box::new(StateRestore::new(contents.group, contents.service)));
        let value_files = (!contents.values.is_empty()).then(|| values.clone());
        Self {
            files,
            contents,
            value_files,
            value_chunks: ValueChunks::default(),
            read: 0,
            damaged: Vec::new(),
            steps,
            state,
        }
    }

    pub(super) fn next(&mut self) -> Option<DiskOp> {
        if self.value_files.is_some() {
            return Some(checkpoint::list(self.contents.group));
        }
        if let Some(chunk) = self.contents.chunks.get(self.read) {
            return Some(self.files.read_chunk(chunk));
        }
        let InstallStage::Building(_) = self.state else { return None };
        self.build();
        let Self { files, contents, steps, state, .. } = self;
        let is_complete = matches!(state, InstallStage::Built(_) | InstallStage::Verified);
        base::invariant!(I222, !is_complete || self.damaged.is_empty());
        (is_complete && *steps != InstallSteps::Build).then(|| files.write_manifest(contents))
    }

    pub(super) fn on_listed(&mut self, listing: &[(String, u64)]) {
        let Contents { group, values, .. } = &self.contents;
        if let Some(files) = self.value_files.take() {
            self.damaged.extend(values.iter().filter(|it| !files.has(listing, *group, **it)));
        }
    }

    pub(super) fn on_read(&mut self, file: &Bytes) {
        let Self { files, contents, read, damaged, steps, state, .. } = self;
        let Some(chunk) = contents.chunks.get(*read) else { return };
        *read += 1;
        let Ok(plain) = files.open_chunk(chunk, file) else {
            return damaged.push(*chunk);
        };
        // Always decode the first chunk, which shows whether this release supports the format.
        if let InstallStage::Building(restoring) = state
            && (*steps != InstallSteps::Store || *read == 1)
            && damaged.is_empty()
            && let Err(why) = restoring.add(&plain)
        {
            *state = InstallStage::Unreadable(why);
        }
    }

    /// Treats an unreadable chunk as damaged, so that it is fetched again and written to a new
    /// file. Returns the error if it ends the job.
    pub(super) fn on_failed(&mut self, error: DiskError) -> Option<DiskError> {
        if self.value_files.is_some() {
            return Some(error);
        }
        let (InstallStage::Building(_) | InstallStage::Unreadable(_)) = self.state else {
            return Some(error);
        };
        let chunk = self.contents.chunks.get(self.read)?;
        self.damaged.push(*chunk);
        self.read += 1;
        None
    }

    pub(super) const fn group(&self) -> GroupId {
        self.contents.group
    }

    fn build(&mut self) {
        let InstallStage::Building(mut restoring) =
            core::mem::replace(&mut self.state, InstallStage::Failed)
        else {
            return;
        };
        if !self.damaged.is_empty() {
            return;
        }
        if self.steps == InstallSteps::Store {
            self.state = InstallStage::Verified;
            return;
        }
        let Contents { group, index, values, .. } = &self.contents;
        let added = values
            .iter()
            .try_for_each(|it| restoring.add_stored(&self.value_chunks.add(*group, *it), None));
        self.state = match added.and_then(|()| restoring.finish(*index)) {
            Ok(machine) => InstallStage::Built(Box::new(machine)),
            Err(why) => InstallStage::Unreadable(why),
        };
    }

    pub(super) fn finish(self) -> Outcome {
        let group = self.contents.group;
        let kept = StoredCheckpoint::new(self.files, self.contents);
        let result = match self.state {
            InstallStage::Built(machine) => {
                Ok(BuiltState { kept, machine, value_chunks: self.value_chunks })
            }
            InstallStage::Verified => return Outcome::Fetched(kept),
            InstallStage::Unreadable(why) => Err(InstallError::Unreadable(why)),
            InstallStage::Building(_) | InstallStage::Failed => {
                Err(InstallError::Damaged(self.damaged))
            }
        };
        Outcome::Installed { group, result }
    }
}
