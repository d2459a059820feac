//! Defines the limits that apply when loading a configuration.

pub use syntax::DEPTH_MAX;

/// The maximum size of a single file, in bytes.
pub const FILE_BYTES_MAX: usize = 1 << 20;

/// The maximum combined size of all files, in bytes.
pub const TOTAL_BYTES_MAX: usize = 8 << 20;

/// The maximum number of files. This also limits the number of entries of any type in one
/// directory.
pub const FILES_MAX: usize = 4096;

/// The maximum number of join addresses.
pub const JOIN_ADDRESSES_MAX: usize = 256;

/// The maximum number of problems reported in one error.
pub const PROBLEMS_MAX: usize = 32;

const _: () = assert!(FILE_BYTES_MAX <= TOTAL_BYTES_MAX);
