//! Background threads for the lane's jobs.
//!
//! One thread runs ordinary jobs round-robin, one disk operation at a time. Separate pools load
//! large values and run expensive reads, so that these never wait for a sync.

use crate::lane::inbox::Inbox;
use crate::lane::item::InboxItem;
use crate::metrics::Metrics;
use crate::os::low_priority::{low_priority_threads, lower_thread_priority};
use crate::os::threads;
use crate::os::threads::{FatalErrorSender, Handle};
use base::limits::READ_SNAPSHOTS_MAX;
use data_dir::RealDisk;
use journal::disk::{Disk, DiskOp};
use node::event::Event;
use node::job::Job;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Instant;

/// The number of threads that read large values. A disk can serve several reads concurrently.
const READERS: usize = 4;

/// The kind of reader pool.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Readers {
    /// Reads large values from disk.
    Values,
    /// Runs expensive reads on snapshots, at low priority.
    Queries,
}

/// Starts a reader pool. Its threads exit when the sender is dropped.
pub(crate) fn start_readers(
    kind: Readers,
    disk: &RealDisk,
    inbox: &Arc<Inbox>,
    fatal_errors: &FatalErrorSender,
) -> io::Result<(Sender<Job>, Vec<Handle>)> {
    let (name, count) = match kind {
        Readers::Values => ("read", READERS),
        Readers::Queries => ("query", low_priority_threads().min(READ_SNAPSHOTS_MAX)),
    };
    let (reads, waiting) = channel::<Job>();
    let waiting = Arc::new(Mutex::new(waiting));
    let start = |_| {
        let mut disk = disk.new_handle();
        let inbox = Arc::clone(inbox);
        let waiting = Arc::clone(&waiting);
        let next = move || waiting.lock().recv();
        threads::spawn(name, fatal_errors.clone(), move || {
            if kind == Readers::Queries {
                lower_thread_priority();
            }
            while let Ok(mut job) = next() {
                while let Some(op) = job.next_op() {
                    job.on_done(disk.perform(op));
                }
                inbox.push(InboxItem::Event(Event::JobDone(job.finish())));
            }
        })
    };
    Ok((reads, (0..count).map(start).collect::<io::Result<_>>()?))
}

/// Starts the thread for all other jobs. When the sender is dropped, the thread finishes the
/// current operation and exits. The lane bounds the number of queued jobs.
pub(crate) fn start(
    disk: RealDisk,
    inbox: Arc<Inbox>,
    metrics: Arc<Metrics>,
    fatal_errors: FatalErrorSender,
) -> io::Result<(Sender<Job>, Handle)> {
    let (works, waiting) = channel();
    let handle =
        threads::spawn("work", fatal_errors, move || serve(disk, &waiting, &inbox, &metrics))?;
    Ok((works, handle))
}

fn serve(mut disk: RealDisk, waiting: &Receiver<Job>, inbox: &Inbox, metrics: &Metrics) {
    while let Ok(first) = waiting.recv() {
        let mut jobs = VecDeque::from([first]);
        while let Some(mut job) = jobs.pop_front() {
            match job.next_op() {
                Some(op) => {
                    let writes = matches!(op, DiskOp::Replace { .. } | DiskOp::CreateAll { .. });
                    let begun = Instant::now();
                    let done = disk.perform(op);
                    if writes {
                        metrics.wrote_checkpoint_file(begun.elapsed());
                    }
                    if job.is_checkpoint_fetch() {
                        metrics.counted.copy_steps.inc();
                    }
                    job.on_done(done);
                    jobs.push_back(job);
                }
                None => inbox.push(InboxItem::Event(Event::JobDone(job.finish()))),
            }
            loop {
                match waiting.try_recv() {
                    Ok(next) => jobs.push_back(next),
                    Err(std::sync::mpsc::TryRecvError::Empty) => break,
                    // The lane has stopped, so unfinished jobs are abandoned.
                    Err(std::sync::mpsc::TryRecvError::Disconnected) => return,
                }
            }
        }
    }
}
