//! The thread that writes the log concurrently with the lane. It performs one operation and one
//! sync at a time.

use crate::lane::event_loop::Execution;
use crate::lane::inbox::Inbox;
use crate::lane::item::InboxItem;
use crate::metrics::Metrics;
use crate::os::threads;
use crate::os::threads::{FatalErrorSender, Handle};
use crate::runtime::driver::written_by;
use data_dir::RealDisk;
use journal::disk::{Disk, DiskOp};
use node::event::Event;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Instant;

/// Starts the log thread. When the sender is dropped, the thread finishes its queued operations and
/// exits.
pub(crate) fn start(
    disk: RealDisk,
    inbox: Arc<Inbox>,
    metrics: Arc<Metrics>,
    fatal_errors: FatalErrorSender,
) -> io::Result<(SyncSender<DiskOp>, Handle)> {
    // The channel holds the operation in flight, plus the final operation of a lane that is
    // stopping.
    let (ops, waiting) = sync_channel(2);
    let handle =
        threads::spawn("log", fatal_errors, move || serve(disk, &waiting, &inbox, &metrics))?;
    Ok((ops, handle))
}

fn serve(mut disk: RealDisk, waiting: &Receiver<DiskOp>, inbox: &Inbox, metrics: &Metrics) {
    while let Ok(op) = waiting.recv() {
        let appends = matches!(op, DiskOp::Write { .. });
        let bytes = written_by(&op);
        let begun = Instant::now();
        let done = disk.perform(op);
        if appends {
            metrics.appended(bytes, begun.elapsed());
        }
        // This thread is idle until the turn issues the next operation, so it can run the turn.
        inbox.push_with(Execution::Inline, InboxItem::Event(Event::Disk(done)));
    }
}
