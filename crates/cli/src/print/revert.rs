//! Formats the output of `recover keys` one line at a time, because there may be millions of keys.

use super::etcdctl::fields::quoted;
use super::etcdctl::simple;
use super::format::{Lines, Printer};
use super::object::Object;
use bytes::Bytes;
use client::wire::PutRequest;
use client_core::KeyOutcome;
use diagnosis::text::size::counted;

/// A summary of the changes that one revision made to a range.
#[derive(Default)]
pub(crate) struct RevisionSummary {
    pub(crate) revision: i64,
    pub(crate) created: u64,
    pub(crate) updated: u64,
    pub(crate) deleted: u64,
    pub(crate) first_key: Bytes,
}

/// The number of keys processed by a revert, by outcome.
#[derive(Clone, Copy, Default)]
pub(crate) struct RevertCounts {
    pub(crate) reverted: u64,
    pub(crate) changed_later: u64,
    pub(crate) leased: u64,
    other: u64,
}

impl RevertCounts {
    pub(crate) const fn add(&mut self, outcome: KeyOutcome) {
        match outcome {
            KeyOutcome::Restore | KeyOutcome::Replace | KeyOutcome::Delete => self.reverted += 1,
            KeyOutcome::WrittenLater | KeyOutcome::DeletedLater => self.changed_later += 1,
            KeyOutcome::Leased => self.leased += 1,
            KeyOutcome::WrittenEarlier
            | KeyOutcome::NotInSource
            | KeyOutcome::Lock
            | KeyOutcome::LeaseGone
            | KeyOutcome::TooLarge => self.other += 1,
        }
    }

    /// Returns the number of keys that were skipped.
    pub(crate) const fn left(self) -> u64 {
        self.changed_later + self.leased + self.other
    }
}

/// Returns the width of the undo column, which fits the large revisions produced by a clock-based
/// revision bump.
const fn undo_width(has_shards: bool) -> usize {
    if has_shards { 33 } else { 29 }
}

impl Printer {
    pub(crate) fn revisions_head(self, has_shards: bool) -> String {
        if self.format == Lines::Json {
            return String::new();
        }
        let shard = if has_shards { "SHARD  " } else { "" };
        let width = undo_width(has_shards);
        format!(
            "{shard}REVISION        CREATED  UPDATED  DELETED  {:<width$} FIRST KEY\n",
            "TO UNDO IT"
        )
    }

    pub(crate) fn revision(self, shard: Option<usize>, summary: &RevisionSummary) -> Vec<u8> {
        let RevisionSummary { revision, created, updated, deleted, ref first_key } = *summary;
        if self.format == Lines::Json {
            return Object::default()
                .with("shard", shard)
                .with("revision", revision)
                .with("created", created)
                .with("updated", updated)
                .with("deleted", deleted)
                .with("first_key", first_key)
                .line();
        }
        let width = undo_width(shard.is_some());
        let selector = shard.map(|it| format!("{it}:")).unwrap_or_default();
        let undo = format!("--to-revision {selector}{}", revision - 1);
        let shard = shard.map(|it| format!("{it:<7}")).unwrap_or_default();
        let key = self.key_text(first_key);
        format!(
            "{shard}{revision:<15} {created:<8} {updated:<8} {deleted:<8} {undo:<width$} {key}\n"
        )
        .into()
    }

    pub(crate) fn reverted_key(self, former: &PutRequest, outcome: KeyOutcome) -> Vec<u8> {
        let name = match outcome {
            KeyOutcome::Restore => "restore",
            KeyOutcome::Replace => "replace",
            KeyOutcome::Delete => "delete",
            KeyOutcome::WrittenLater => "skip:written-later",
            KeyOutcome::DeletedLater => "skip:deleted-later",
            KeyOutcome::WrittenEarlier => "skip:written-earlier",
            KeyOutcome::NotInSource => "skip:not-in-source",
            KeyOutcome::Leased => "skip:leased",
            KeyOutcome::Lock => "skip:lock",
            KeyOutcome::LeaseGone => "skip:lease-gone",
            KeyOutcome::TooLarge => "skip:too-large",
        };
        if self.format == Lines::Json {
            let object = Object::default().with("action", name).with("key", &former.key);
            return object.omit_empty("lease", former.lease).line();
        }
        let key = self.key_text(&former.key);
        match former.lease {
            0 => format!("{name} {key}\n").into(),
            lease => format!("{name} {key} (lease {lease:016x})\n").into(),
        }
    }

    pub(crate) fn revert_summary(self, counts: RevertCounts, is_applied: bool) -> Vec<u8> {
        if self.format == Lines::Json {
            let object = Object::default().with("applied", is_applied);
            return object.with("reverted", counts.reverted).with("skipped", counts.left()).line();
        }
        let verb = if is_applied { "reverted" } else { "to revert" };
        format!("{} {verb}, {} skipped\n", counted(counts.reverted, "key"), counts.left()).into()
    }

    fn key_text(self, key: &[u8]) -> String {
        if self.hex {
            String::from_utf8_lossy(&simple::bytes(key, true)).into()
        } else {
            quoted(key)
        }
    }
}
