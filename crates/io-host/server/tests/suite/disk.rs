//! Runs the same tests on the in-memory disk and the real disk, to check that the real disk
//! provides the guarantees of the simulated one.

use base::limits::DISK_FILE_BYTES_MAX;
use base::prng::Prng;
use bytes::Bytes;
use data_dir::{DirectoryError, RealDisk};
use journal::disk::{Disk, DiskDone, DiskOp};
use journal::memory::MemoryDisk;
use std::fs;
use std::path::PathBuf;

/// Returns an empty directory on a real file system, under the build directory.
fn place(name: &str) -> PathBuf {
    let path = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("disk").join(name);
    let _ = fs::remove_dir_all(&path);
    path
}

fn write(file: &str, offset: u64, parts: &[&[u8]]) -> DiskOp {
    let parts = parts.iter().map(|part| Bytes::copy_from_slice(part)).collect();
    DiskOp::Write { file: file.into(), offset, parts }
}

fn read(file: &str, offset: u64, length: usize) -> DiskOp {
    DiskOp::Read { file: file.into(), offset, length }
}

fn create(file: &str, size: u64) -> DiskOp {
    DiskOp::Create { file: file.into(), size, prewritten: true }
}

fn replace(file: &str, content: &[u8]) -> DiskOp {
    DiskOp::Replace { file: file.into(), content: Bytes::copy_from_slice(content) }
}

/// Asserts that both disks give the same results for `ops`, and that the real disk has the same
/// contents when reopened.
fn same(name: &str, ops: &[DiskOp]) {
    let path = place(name);
    let mut real = RealDisk::open(&path).unwrap();
    let mut imagined = MemoryDisk::new();
    for op in ops {
        assert!(real.perform(op.clone()) == imagined.perform(op.clone()), "{name}: {op:.200?}");
    }
    drop(real);
    let mut again = RealDisk::open(&path).unwrap();
    let DiskDone::Listed(files) = imagined.perform(DiskOp::LIST) else { panic!("no list") };
    assert_eq!(again.perform(DiskOp::LIST), DiskDone::Listed(files.clone()));
    for (file, size) in files {
        for offset in (0..size).step_by(DISK_FILE_BYTES_MAX) {
            let piece = read(&file, offset, DISK_FILE_BYTES_MAX);
            assert!(again.perform(piece.clone()) == imagined.perform(piece), "{file} at {offset}");
        }
    }
}

#[test]
fn several_files_are_created_atomically() {
    let all = |names: &[&str]| DiskOp::CreateAll {
        files: names.iter().map(|it| ((*it).into(), Bytes::from(it.repeat(3)))).collect(),
    };
    same("together", &[all(&["a", "b"]), all(&[]), all(&["c"]), read("b", 0, 9)]);
    // Block the second file's temporary path with a directory.
    let path = place("not-at-all");
    let mut real = RealDisk::open(&path).unwrap();
    let path = data_dir::files_in(&path);
    fs::create_dir(path.join(".b.new")).unwrap();
    assert!(matches!(real.perform(all(&["a", "b"])), DiskDone::Failed(_)));
    assert!(!path.join("a").exists() && !path.join(".a.new").exists());
}

#[test]
fn unwritten_ranges_read_as_zeros() {
    let ops = [
        DiskOp::LIST,
        create("b", 10_000),
        create("a", 0),
        DiskOp::LIST,
        read("b", 9_990, 100),
        write("b", 4_090, &[b"over", b"", b" the edge"]),
        read("b", 4_080, 40),
        read("b", 20_000, 4),
        read("a", 0, 4),
    ];
    same("zeros", &ops);
}

#[test]
fn large_new_file_reads_as_zeros_up_to_its_end() {
    same("large", &[create("a", 3_000_001), read("a", 2_999_999, 10), DiskOp::LIST]);
}

#[test]
fn create_and_replace_overwrite_an_existing_file() {
    let ops = [
        create("a", 100),
        write("a", 0, &[b"first"]),
        create("a", 50),
        read("a", 0, 100),
        replace("a", b"small"),
        read("a", 0, 100),
        write("a", 1, &[b"M"]),
        read("a", 0, 100),
        replace("new", b""),
        DiskOp::LIST,
    ];
    same("instead", &ops);
}

#[test]
fn remove_and_rename_match_the_memory_disk() {
    let rename = |from: &str, to: &str| DiskOp::Rename { from: from.into(), to: to.into() };
    let remove = |file: &str| DiskOp::remove(file);
    let ops = [
        create("a", 100),
        write("a", 0, &[b"first"]),
        create("b", 50),
        write("b", 0, &[b"second"]),
        rename("a", "b"),
        read("b", 0, 100),
        write("b", 5, &[b" behind"]),
        create("a", 10),
        write("a", 0, &[b"third"]),
        read("b", 0, 100),
        remove("b"),
        remove("b"),
        create("d", 1),
        create("e", 1),
        DiskOp::Remove { files: vec!["d".into(), "absent".into(), "e".into()] },
        rename("a", "c"),
        write("c", 0, &[b"F"]),
        DiskOp::LIST,
    ];
    same("names change", &ops);
}

#[test]
fn file_of_maximum_size_is_replaced_and_read_in_one_operation() {
    let content = vec![7; base::limits::DISK_FILE_BYTES_MAX];
    let whole = read("a", 0, content.len());
    same("chunk", &[replace("a", &content), whole]);
}

#[test]
fn write_with_more_buffers_than_iov_max_keeps_their_order() {
    let parts: Vec<Vec<u8>> = (0..3_000u32).map(|n| vec![n as u8; n as usize % 5]).collect();
    let parts: Vec<&[u8]> = parts.iter().map(Vec::as_slice).collect();
    same("parts", &[create("a", 10_000), write("a", 7, &parts), read("a", 0, 10_000)]);
}

#[test]
fn writes_succeed_to_more_files_than_the_descriptor_cache_holds() {
    let names: Vec<String> = (0..20).map(|n| format!("{n:04}")).collect();
    let mut ops: Vec<DiskOp> = names.iter().map(|name| create(name, 64)).collect();
    for round in [b"one", b"two"] {
        ops.extend(names.iter().map(|name| write(name, 3, &[round, name.as_bytes()])));
    }
    same("many", &ops);
}

#[test]
fn random_operations_match_the_memory_disk() {
    let mut prng = Prng::new(7);
    let mut ops = vec![create("a", 5_000), create("b", 5_000), create("c", 5_000)];
    for _ in 0..200 {
        let file = ["a", "b", "c"][prng.below(3) as usize];
        let offset = prng.below(5_000);
        let length = prng.below(3_000) as usize;
        let bytes = vec![prng.next() as u8; length];
        let to = ["a", "b", "c"][prng.below(3) as usize];
        let op = match prng.below(9) {
            0 => create(file, prng.below(5_000)),
            1 => replace(file, &bytes),
            2 => DiskOp::LIST,
            8 => {
                ops.push(DiskOp::Rename { from: file.into(), to: to.into() });
                ops.push(DiskOp::remove("absent"));
                create(file, prng.below(5_000))
            }
            3 | 4 => read(file, offset, length),
            _ => write(file, offset, &[&bytes, b"end"]),
        };
        ops.push(op);
    }
    same("random", &ops);
}

#[test]
fn a_missing_file_reads_as_empty_and_cannot_be_modified() {
    let rename = DiskOp::Rename { from: "a".into(), to: "b".into() };
    same("nothing to read", &[read("a", 0, 1)]);
    for op in [write("a", 0, &[b"x"]), rename] {
        let mut real = RealDisk::open(&place("missing")).unwrap();
        assert!(matches!(real.perform(op.clone()), DiskDone::Failed(_)), "{op:?}");
        assert!(matches!(MemoryDisk::new().perform(op), DiskDone::Failed(_)));
    }
}

#[test]
fn first_disk_error_fails_all_later_operations() {
    let mut disk = RealDisk::open(&place("sticky")).unwrap();
    assert_eq!(disk.perform(create("a", 10)), DiskDone::Synced);
    let first = disk.perform(write("b", 0, &[b"x"]));
    assert!(matches!(&first, DiskDone::Failed(error) if error.what == "write b at offset 0"));
    assert_eq!(disk.perform(write("a", 0, &[b"x"])), first);
    assert_eq!(disk.perform(DiskOp::LIST), first);
}

#[test]
fn file_names_cannot_escape_the_directory_or_touch_the_lock() {
    for name in ["", "../a", "a/b", "/a", ".lock", "."] {
        let away = DiskOp::Rename { from: "a".into(), to: name.into() };
        for op in [create(name, 1), DiskOp::remove(name), away] {
            let mut disk = RealDisk::open(&place("names")).unwrap();
            assert_eq!(disk.perform(create("a", 1)), DiskDone::Synced);
            assert!(matches!(disk.perform(op), DiskDone::Failed(_)), "{name}");
        }
    }
}

#[test]
fn locked_data_directory_cannot_be_opened_twice() {
    let path = place("lock");
    let first = RealDisk::open(&path).unwrap();
    assert!(matches!(RealDisk::open(&path), Err(DirectoryError::InUse(_))));
    drop(first);
    RealDisk::open(&path).unwrap();
}

#[test]
fn temporary_file_is_removed_on_open() {
    let path = place("half");
    drop(RealDisk::open(&path).unwrap());
    fs::write(path.join("member/snap/db/.node.id.new"), b"half").unwrap();
    let mut disk = RealDisk::open(&path).unwrap();
    assert_eq!(disk.perform(DiskOp::LIST), DiskDone::Listed(vec![]));
    assert!(!path.join("member/snap/db/.node.id.new").exists());
}

#[test]
fn open_error_names_the_directory_that_cannot_be_created() {
    let path = place("blocked");
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(&path, b"a file").unwrap();
    let rejected = RealDisk::open(&path).unwrap_err().to_string();
    assert!(rejected.contains("blocked"), "{rejected}");
    fs::remove_file(&path).unwrap();
}

/// Regression test: a node kept acknowledging writes to a log file that had been deleted.
#[test]
fn a_write_fails_if_its_open_file_was_deleted_or_replaced() {
    for is_replaced in [false, true] {
        let path = place(&format!("deleted-{is_replaced}"));
        let mut disk = RealDisk::open(&path).unwrap();
        disk.sync(create("wal-0.durable", 16)).unwrap();
        disk.sync(write("wal-0.durable", 0, &[b"kept"])).unwrap();
        let change =
            if is_replaced { create("wal-0.durable", 16) } else { DiskOp::remove("wal-0.durable") };
        disk.new_handle().sync(change).unwrap();
        let error = disk.sync(write("wal-0.durable", 4, &[b"lost"])).unwrap_err();
        assert!(error.why.contains("deleted or replaced"), "{error}");
    }
}
