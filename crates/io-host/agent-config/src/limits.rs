//! The bounds on what one load reads and reports.

/// The size of one file.
pub const FILE_BYTES_MAX: usize = 1 << 20;

/// The size of all files together.
pub const TOTAL_BYTES_MAX: usize = 8 << 20;

/// The number of files, and the number of entries of any kind in one directory.
pub const FILES_MAX: usize = 4096;

/// How deep objects and lists may nest. The parsers recurse.
pub const DEPTH_MAX: usize = 16;

/// The addresses of servers to join.
pub const JOIN_ADDRESSES_MAX: usize = 256;

/// The problems that one error reports.
pub const PROBLEMS_MAX: usize = 32;

const _: () = assert!(FILE_BYTES_MAX <= TOTAL_BYTES_MAX);
