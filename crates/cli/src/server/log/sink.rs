//! Writes log lines to one output on a dedicated thread. If the disk is full or a pipe is closed or
//! blocked, lines are dropped instead of blocking the threads that serve requests.

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

/// Maximum number of queued lines. Additional lines are dropped.
const LINES_WAITING_MAX: usize = 4096;

/// How long to wait for pending lines to be written when the process exits.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
const FLUSH_PAUSE: Duration = Duration::from_millis(5);

enum SinkMessage {
    Line(Vec<u8>),
    /// The sender is dropped once all earlier lines have been handled.
    Flush(SyncSender<()>),
}

/// A handle for sending log lines to an output's writer thread.
#[derive(Clone)]
pub(super) struct Sink {
    messages: SyncSender<SinkMessage>,
    lost: Arc<AtomicU64>,
}

impl Sink {
    /// Starts the thread that writes to `out`.
    pub(super) fn start(out: impl Write + Send + 'static) -> std::io::Result<Self> {
        let (messages, waiting) = sync_channel(LINES_WAITING_MAX);
        let lost = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&lost);
        thread::Builder::new()
            .name("log lines".into())
            .spawn(move || write_all(&waiting, out, &counter))?;
        Ok(Self { messages, lost })
    }

    /// Queues a line, or drops it if the queue is full.
    pub(super) fn push(&self, line: Vec<u8>) {
        if self.messages.try_send(SinkMessage::Line(line)).is_err() {
            self.lost.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Waits up to `FLUSH_TIMEOUT` for all queued lines to be handled.
    pub(super) fn flush(&self) {
        let until = Instant::now() + FLUSH_TIMEOUT;
        let (done, tried) = sync_channel(0);
        let mut message = SinkMessage::Flush(done);
        while let Err(TrySendError::Full(back)) = self.messages.try_send(message) {
            if Instant::now() >= until {
                return;
            }
            message = back;
            thread::sleep(FLUSH_PAUSE);
        }
        let _ = tried.recv_timeout(until.saturating_duration_since(Instant::now()));
    }
}

/// Writes lines until the channel closes. Lines that cannot be written are counted, and the count
/// is reported in the next successful line.
fn write_all(waiting: &Receiver<SinkMessage>, mut out: impl Write, lost: &AtomicU64) {
    let mut torn = false;
    while let Ok(message) = waiting.recv() {
        let line = match message {
            SinkMessage::Line(line) => line,
            SinkMessage::Flush(done) => {
                drop(done);
                continue;
            }
        };
        let missing = lost.swap(0, Ordering::Relaxed);
        let mut line = with_count(line, "lines_lost", missing);
        if torn {
            line.insert(0, b'\n');
        }
        let left = write(&mut out, &line);
        if left > 0 {
            torn = left < line.len() || torn;
            lost.fetch_add(missing + 1, Ordering::Relaxed);
        } else {
            torn = false;
        }
    }
}

/// Writes as much as possible, and returns the number of unwritten bytes.
fn write(out: &mut impl Write, mut line: &[u8]) -> usize {
    while !line.is_empty() {
        match out.write(line) {
            Ok(0) => break,
            Ok(count) => line = line.get(count..).unwrap_or_default(),
            Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {}
            Err(_) => break,
        }
    }
    line.len()
}

/// Appends a count to a JSON or text line, unless the count is zero.
pub(super) fn with_count(mut line: Vec<u8>, name: &str, count: u64) -> Vec<u8> {
    if count > 0 {
        let field = if line.ends_with(b"}\n") {
            line.truncate(line.len() - 2);
            format!(",\"{name}\":{count}}}\n")
        } else {
            line.truncate(line.trim_ascii_end().len());
            format!(" {name}={count}\n")
        };
        line.extend_from_slice(field.as_bytes());
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io;
    use std::sync::Mutex;

    /// A fake disk with a limited amount of free space.
    #[derive(Clone, Default)]
    struct Disk(Arc<Mutex<(usize, Vec<u8>)>>);

    impl Write for Disk {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let (capacity, written) = &mut *self.0.lock().unwrap();
            let count = bytes.len().min(*capacity);
            if count == 0 {
                return Err(io::ErrorKind::StorageFull.into());
            }
            *capacity -= count;
            written.extend(&bytes[..count]);
            Ok(count)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn next_log_line_reports_the_lines_lost_on_a_full_disk() {
        let disk = Disk::default();
        disk.0.lock().unwrap().0 = 11;
        let sink = Sink::start(disk.clone()).unwrap();
        for line in ["{\"a\":1}\n", "{\"a\":2}\n", "{\"a\":3}\n"] {
            sink.push(line.into());
        }
        sink.flush();
        disk.0.lock().unwrap().0 = 1000;
        sink.push("{\"a\":4}\n".into());
        sink.push("{\"a\":5}\n".into());
        sink.flush();
        let written = String::from_utf8(disk.0.lock().unwrap().1.clone()).unwrap();
        assert_eq!(
            written, "{\"a\":1}\n{\"a\n{\"a\":4,\"lines_lost\":2}\n{\"a\":5}\n",
            "a partially written line must be terminated"
        );
    }

    #[test]
    fn nonzero_count_is_appended_to_a_text_log_line() {
        assert_eq!(with_count(b"a b=1\n".into(), "n", 7), b"a b=1 n=7\n");
        assert_eq!(with_count(b"a b=1\n".into(), "n", 0), b"a b=1\n");
    }
}
