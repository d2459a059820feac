//! Data directories of the current format open in every build, and those of an earlier format are refused untouched.
//!
//! Each folder of `tests/golden` holds three nodes' directories with several terms and keys with history. After a
//! change of a format, raise `CURRENT` and run `MAKE_GOLDEN=1 cargo test -p node --test suite golden::`.

use crate::harness::{Cluster, options, revision};
use base::{Revision, Time};
use journal::disk::{Disk, DiskDone, DiskOp};
use journal::memory::MemoryDisk;
use node::lane::boot::{BootOptions, boot};
use std::path::{Path, PathBuf};

/// The folder that this build can read.
const CURRENT: &str = "3";

fn folder(version: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/golden").join(version)
}

fn load(folder: &Path) -> MemoryDisk {
    let mut disk = MemoryDisk::new();
    for file in std::fs::read_dir(folder).unwrap() {
        let file = file.unwrap();
        let content = std::fs::read(file.path()).unwrap();
        disk.put(file.file_name().to_str().unwrap(), &content);
    }
    disk
}

fn save(folder: &Path, disk: &mut MemoryDisk) {
    std::fs::create_dir_all(folder).unwrap();
    let DiskDone::Listed(files) = disk.perform(DiskOp::LIST) else { panic!("no list") };
    for (name, _) in files {
        let content = disk.content(&name).unwrap();
        std::fs::write(folder.join(name), content).unwrap();
    }
}

/// Three leaderships, two versions of a key, and a node that was down for one of them.
fn make(version: &str) {
    assert!(
        !folder(version).exists(),
        "{version} is there; golden directories are never rewritten"
    );
    let mut cluster = Cluster::new();
    revision(&cluster.put(0, "first", "1"));
    for value in ["old", "new"] {
        let leader = cluster.leader();
        cluster.kill(leader);
        revision(&cluster.put((leader + 1) % 3, "second", value));
        cluster.start(leader);
        assert_eq!(cluster.get(leader, "second").as_deref(), Some(value.as_bytes()));
    }
    revision(&cluster.put(2, "third", "3"));
    for (disk, name) in cluster.disks.iter_mut().zip(["a", "b", "c"]) {
        save(&folder(version).join(name), disk);
    }
}

#[test]
fn golden_directories_open_and_hold_what_was_acknowledged() {
    if std::env::var("MAKE_GOLDEN").is_ok() {
        make(CURRENT);
    }
    let disks = ["a", "b", "c"].iter().map(|name| load(&folder(CURRENT).join(name))).collect();
    // The directories name their protocol.
    let mut cluster =
        Cluster::with(disks, |name, seed| BootOptions { protocol: None, ..options(name, seed) });
    for at in 0..3 {
        for (key, value) in [("first", "1"), ("second", "new"), ("third", "3")] {
            assert_eq!(cluster.get(at, key).as_deref(), Some(value.as_bytes()));
        }
    }
    assert_eq!(revision(&cluster.put(1, "after", "4")), Revision(6));
}

#[test]
fn a_directory_of_an_earlier_format_is_refused_and_left_as_it_is() {
    let mut disk = load(&folder("2").join("a"));
    let error = boot(&mut disk, &options("a", 1), Time::ZERO).err().unwrap().to_string();
    assert!(error.contains("another version of Trimaran (format 2)"), "{error}");
    let DiskDone::Listed(files) = disk.perform(DiskOp::LIST) else { panic!("no list") };
    assert_eq!(files.len(), std::fs::read_dir(folder("2").join("a")).unwrap().count());
    for (name, _) in files {
        assert!(
            disk.content(&name).unwrap()
                == std::fs::read(folder("2").join("a").join(&name)).unwrap()
        );
    }
}
