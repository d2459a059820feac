//! Collects the inputs for the machine checks. The disk test writes one small temporary file.

use crate::os::platform;
use config::ServerConfig;
use data_dir::holder;
use diagnosis::doctor::checks::machine::MachineFacts;
use rustix::fs::statvfs;
use rustix::process::{Resource, getrlimit};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Number of syncs to measure, unless the time limit is reached first.
const SYNCS: u64 = 400;
const SYNCS_TIME_MAX: Duration = Duration::from_secs(2);
/// One page of data, which is the size of a small log write.
const WRITE: [u8; 4096] = [b'x'; 4096];

/// Inspects a data directory, which does not have to exist yet.
pub(super) fn collect_facts(dir: &Path) -> MachineFacts {
    let existing = nearest(dir);
    let (syncs, trouble) = match measure(&existing) {
        Ok(syncs) => (syncs, None),
        Err(why) => (Vec::new(), Some(why.to_string())),
    };
    let usual = ServerConfig::new("", dir);
    MachineFacts {
        dir: dir.display().to_string(),
        trouble,
        holder: holder(dir),
        home: platform::file_system(&existing),
        syncs,
        space: space(&existing).map(|free| free.saturating_add(taken(&data_dir::files_in(dir)))),
        memory: config::memory::limit(),
        // Report the hard limit, because the server raises its soft limit to match.
        files: Some(getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX)),
        cpus: std::thread::available_parallelism().ok().map(Into::into),
        segment: usual.segment_bytes,
        quota: usual.quota.unwrap_or_default(),
    }
}

/// Returns the directory if it exists, or otherwise its nearest existing ancestor.
fn nearest(dir: &Path) -> PathBuf {
    // The last ancestor of a relative path is the empty path, which means the working directory.
    dir.ancestors().find(|it| it.exists()).unwrap_or(Path::new(".")).to_owned()
}

/// Measures the latency of a write followed by a sync. Returns the samples in ascending order.
fn measure(dir: &Path) -> io::Result<Vec<Duration>> {
    let path = dir.join(format!(".doctor-{}", std::process::id()));
    let file = File::options().write(true).create_new(true).mode(0o600).open(&path)?;
    // Unlink the file now, so that it is cleaned up even if this process is killed.
    fs::remove_file(&path)?;
    // Preallocate the space, as the log does.
    for at in 0..SYNCS {
        file.write_all_at(&[0; WRITE.len()], at * WRITE.len() as u64)?;
    }
    file.sync_all()?;
    let begun = Instant::now();
    let mut syncs = Vec::new();
    for at in 0..SYNCS {
        let one = Instant::now();
        file.write_all_at(&WRITE, at * WRITE.len() as u64)?;
        file.sync_data()?;
        syncs.push(one.elapsed());
        if begun.elapsed() > SYNCS_TIME_MAX {
            break;
        }
    }
    syncs.sort();
    Ok(syncs)
}

fn space(dir: &Path) -> Option<u64> {
    let about = statvfs(dir).ok()?;
    Some(about.f_bavail.saturating_mul(about.f_frsize))
}

/// Returns the total size of the files in a directory.
fn taken(dir: &Path) -> u64 {
    let files = fs::read_dir(dir).into_iter().flatten().flatten();
    files.filter_map(|file| file.metadata().ok()).map(|about| about.len()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn collecting_machine_facts_leaves_no_files() {
        let dir = std::env::temp_dir().join(format!("trimaran-doctor-{}", std::process::id()));
        fs::create_dir(&dir).unwrap();
        let machine = collect_facts(&dir.join("node/data"));
        assert_eq!((&machine.trouble, &machine.holder), (&None, &None));
        assert!(!machine.syncs.is_empty() && machine.syncs.is_sorted());
        assert!(machine.space.is_some() && machine.memory.is_some() && machine.cpus.is_some());
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 0);
        fs::remove_dir(&dir).unwrap();
    }

    #[test]
    fn a_file_is_not_accepted_as_a_directory() {
        let file = std::env::current_exe().unwrap();
        assert!(collect_facts(&file).trouble.is_some());
    }

    /// Regression test: `doctor --data-dir data` used to report that the directory was not
    /// writable.
    #[test]
    fn a_missing_relative_directory_is_measured_in_the_working_directory() {
        assert_eq!(nearest(Path::new("missing")), Path::new("."));
        assert_eq!(nearest(Path::new("missing/data")), Path::new("."));
        assert_eq!(nearest(Path::new("/missing/data")), Path::new("/"));
    }
}
