//! The thread that runs the lane's background jobs round-robin, one disk operation at a time, and the threads that read
//! large values. Those never wait for a sync.

use crate::lane::inbox::Inbox;
use crate::lane::item::InboxItem;
use crate::metrics::Metrics;
use crate::os::threads;
use crate::os::threads::{Breakdown, Handle};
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

/// The threads that read large values. A disk serves several reads at a time.
const READERS: usize = 4;

/// Starts those threads. They exit when the sender is dropped.
pub(crate) fn start_readers(
    disk: &RealDisk,
    inbox: &Arc<Inbox>,
    breakdown: &Breakdown,
) -> io::Result<(Sender<Job>, Vec<Handle>)> {
    let (reads, waiting) = channel::<Job>();
    let waiting = Arc::new(Mutex::new(waiting));
    let start = |_| {
        let mut disk = disk.new_handle();
        let inbox = Arc::clone(inbox);
        let waiting = Arc::clone(&waiting);
        let next = move || waiting.lock().recv();
        threads::spawn("read", breakdown.clone(), move || {
            while let Ok(mut job) = next() {
                while let Some(op) = job.next_op() {
                    job.on_done(disk.perform(op));
                }
                inbox.push(InboxItem::Event(Event::JobDone(job.finish())));
            }
        })
    };
    Ok((reads, (0..READERS).map(start).collect::<io::Result<_>>()?))
}

/// Starts the thread for all other jobs. When the sender is dropped, it finishes the current operation and exits. The lane bounds the
/// number of queued jobs.
pub(crate) fn start(
    disk: RealDisk,
    inbox: Arc<Inbox>,
    metrics: Arc<Metrics>,
    breakdown: Breakdown,
) -> io::Result<(Sender<Job>, Handle)> {
    let (works, waiting) = channel();
    let handle =
        threads::spawn("work", breakdown, move || serve(disk, &waiting, &inbox, &metrics))?;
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
                    if job.is_of_copy() {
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
