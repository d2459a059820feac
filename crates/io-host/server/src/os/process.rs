//! Reads process statistics from the operating system. Unavailable values are 0.

use crate::os::{clock, platform};
use rustix::fs::statvfs;
use rustix::process::{Resource, getrlimit};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Duration;
use tokio::sync::{Mutex, watch};
use tokio::time::timeout;

/// How long a scrape waits for the file system before falling back to the previous sample.
const DISK_USAGE_TIMEOUT: Duration = Duration::from_millis(200);

/// Resource usage of this process.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct ProcessStats {
    pub(crate) memory: u64,
    pub(crate) virtual_memory: u64,
    pub(crate) memory_limit: u64,
    pub(crate) descriptors: u64,
    pub(crate) descriptors_max: u64,
    pub(crate) cpu_seconds: f64,
    pub(crate) started: f64,
    pub(crate) clock: f64,
}

/// The size of a file system and its free space, in bytes.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct DiskUsage {
    pub(crate) size: u64,
    pub(crate) free: u64,
}

/// Samples the disk usage of the data directory. A hung file system can block `statvfs` forever, so
/// the call runs on its own thread, and only one call runs at a time.
#[derive(Debug)]
pub(crate) struct DiskSampler {
    data_dir: PathBuf,
    running: Arc<Mutex<()>>,
    last: watch::Sender<DiskUsage>,
}

impl DiskSampler {
    pub(crate) fn new(data_dir: &Path) -> Self {
        Self {
            data_dir: data_dir.to_owned(),
            running: Arc::default(),
            last: watch::Sender::default(),
        }
    }

    /// Returns the current disk usage, or the last known usage if the file system does not respond.
    pub(crate) async fn sample(&self) -> DiskUsage {
        self.sample_with(disk_usage).await
    }

    async fn sample_with(
        &self,
        read: impl FnOnce(&Path) -> DiskUsage + Send + 'static,
    ) -> DiskUsage {
        let mut sampled = self.last.subscribe();
        if let Ok(running) = Arc::clone(&self.running).try_lock_owned() {
            let data_dir = self.data_dir.clone();
            let last = self.last.clone();
            // If no thread can be started, the previous sample is reported.
            let _ = thread::Builder::new().name("disk-usage".into()).spawn(move || {
                let usage = read(&data_dir);
                drop(running);
                last.send_replace(usage);
            });
        }
        let _ = timeout(DISK_USAGE_TIMEOUT, sampled.changed()).await;
        *sampled.borrow()
    }
}

/// Returns the disk usage at `path`, or zeros on failure. This function blocks.
fn disk_usage(path: &Path) -> DiskUsage {
    statvfs(path).map_or_else(
        |_| DiskUsage::default(),
        |it| DiskUsage {
            size: it.f_blocks.saturating_mul(it.f_frsize),
            free: it.f_bavail.saturating_mul(it.f_frsize),
        },
    )
}

/// Collects the process statistics.
pub(crate) fn process(memory_limit: Option<u64>) -> ProcessStats {
    let usage = platform::usage();
    ProcessStats {
        memory: usage.memory,
        virtual_memory: usage.virtual_memory,
        memory_limit: memory_limit.unwrap_or(0),
        descriptors: files_open(),
        descriptors_max: files_max(),
        cpu_seconds: usage.cpu_seconds,
        started: usage.started,
        clock: clock::wall_ms() as f64 / 1000.0,
    }
}

/// Returns the number of open file descriptors.
pub(crate) fn files_open() -> u64 {
    fs::read_dir(platform::OPEN_FILES).map_or(0, |all| all.count() as u64)
}

/// Returns the limit on open file descriptors.
pub(crate) fn files_max() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::{SystemTime, UNIX_EPOCH};

    /// Regression test: two scrapes blocked both socket threads in `statvfs`, and the node stopped
    /// responding.
    #[tokio::test]
    async fn a_hung_file_system_blocks_one_thread_and_no_scrape() {
        let sampler = DiskSampler::new(".".as_ref());
        let (resume, hung) = std::sync::mpsc::channel();
        assert_eq!(sampler.sample_with(move |_| hung.recv().unwrap()).await.size, 0);
        assert_eq!(sampler.sample_with(|_| DiskUsage { size: 1, free: 1 }).await.size, 0);
        let mut last = sampler.last.subscribe();
        resume.send(DiskUsage { size: 7, free: 3 }).unwrap();
        last.wait_for(|usage| usage.size == 7).await.unwrap();
    }

    #[test]
    fn process_and_disk_statistics_are_plausible() {
        let process = process(config::memory::limit());
        let disk = disk_usage(".".as_ref());
        assert!((1..disk.size).contains(&disk.free), "{disk:?}");
        assert!(process.memory > 0 && process.descriptors >= 3, "{process:?}");
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs_f64();
        assert!(process.started > 0.0 && process.started <= now + 60.0, "{process:?} at {now}");
    }
}
