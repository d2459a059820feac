//! Applies a revert in transactions that fit the server's limits, and reports the outcome for each
//! key.

use crate::failure::Failure;
use crate::output::write;
use crate::print::Printer;
use crate::print::revert::RevertCounts;
use client::wire::LeaseTimeToLiveRequest;
use client::{Cause, Client, Code, Error};
use client_core::{KeyOutcome, KeyRevert};
use std::collections::BTreeMap;

/// Maximum keys per transaction, which is the default `--max-txn-ops`.
const BATCH_KEYS_MAX: usize = 128;

/// Maximum bytes per transaction, which is a third of the default `--max-request-bytes`. Larger
/// values are written in their own transaction.
const BATCH_BYTES_MAX: usize = 512 << 10;

/// Maximum number of lease states to cache.
const LEASES_MAX: usize = 65_536;

pub(super) struct RevertWriter<'a> {
    client: &'a Client,
    printer: Printer,
    /// If false, keys are reported but not written.
    may_write: bool,
    /// The pending writes, which all belong to the same shard.
    batch: Vec<KeyRevert>,
    batch_bytes: usize,
    is_lease_gone: BTreeMap<i64, bool>,
    pub(super) counts: RevertCounts,
}

impl<'a> RevertWriter<'a> {
    pub(super) fn new(client: &'a Client, printer: Printer, may_write: bool) -> Self {
        Self {
            client,
            printer,
            may_write,
            batch: Vec::new(),
            batch_bytes: 0,
            is_lease_gone: BTreeMap::new(),
            counts: RevertCounts::default(),
        }
    }

    pub(super) async fn add(&mut self, mut revert: KeyRevert) -> Result<(), Failure> {
        if revert.outcome.is_write() && self.has_ended(revert.former.lease).await? {
            revert.outcome = KeyOutcome::LeaseGone;
        }
        if !self.may_write || !revert.outcome.is_write() {
            return self.report(&revert, revert.outcome);
        }
        // The key is counted twice because it also appears in the comparison.
        let bytes = 2 * revert.former.key.len() + revert.former.value.len();
        if self.batch.len() == BATCH_KEYS_MAX || self.batch_bytes + bytes > BATCH_BYTES_MAX {
            self.flush().await?;
        }
        self.batch.push(revert);
        self.batch_bytes += bytes;
        Ok(())
    }

    /// Writes the pending batch. A rejected batch is split in half and retried, which adapts to the
    /// server's limits and isolates any conflicting key.
    pub(super) async fn flush(&mut self) -> Result<(), Failure> {
        let batch = std::mem::take(&mut self.batch);
        self.batch_bytes = 0;
        let mut parts = vec![batch.as_slice()];
        while let Some(part) = parts.pop().filter(|it| !it.is_empty()) {
            match (self.client.send(KeyRevert::transaction(part)).await, part) {
                (Ok(response), _) if response.succeeded => {
                    for revert in part {
                        self.report(revert, revert.outcome)?;
                    }
                }
                (Ok(_), [only]) => self.report(only, KeyOutcome::WrittenLater)?,
                (Err(error), [only]) => self.report(only, obstacle(error)?)?,
                (Ok(_) | Err(Error::Rejected { .. }), _) => {
                    let (first, second) = part.split_at(part.len() / 2);
                    parts.extend([second, first]);
                }
                (Err(error), _) => return Err(stopped(&error)),
            }
        }
        Ok(())
    }

    async fn has_ended(&mut self, lease: i64) -> Result<bool, Error> {
        if lease == 0 {
            return Ok(false);
        }
        if let Some(known) = self.is_lease_gone.get(&lease) {
            return Ok(*known);
        }
        let request = LeaseTimeToLiveRequest { id: lease, keys: false };
        let is_gone = match self.client.send(request).await {
            // The lease exists, but has keys that this user is not allowed to read.
            Err(error) if error.has_cause(Cause::PermissionDenied) => false,
            response => response?.ttl < 0,
        };
        if self.is_lease_gone.len() == LEASES_MAX {
            self.is_lease_gone.clear();
        }
        self.is_lease_gone.insert(lease, is_gone);
        Ok(is_gone)
    }

    fn report(&mut self, revert: &KeyRevert, outcome: KeyOutcome) -> Result<(), Failure> {
        self.counts.add(outcome);
        write(self.printer.reverted_key(&revert.former, outcome))
    }
}

/// Classifies the error for a single rejected key. Fails if the error would also affect the
/// remaining keys.
fn obstacle(error: Error) -> Result<KeyOutcome, Failure> {
    match error {
        Error::Rejected { cause: Cause::LeaseNotFound, .. } => Ok(KeyOutcome::LeaseGone),
        Error::Rejected { code: Code::InvalidArgument, cause: Cause::Rejected, .. } => {
            Ok(KeyOutcome::TooLarge)
        }
        error => Err(stopped(&error)),
    }
}

fn stopped(error: &Error) -> Failure {
    Failure::error(format!("{error}\n  try: fix the cause, then run the command again"))
}
