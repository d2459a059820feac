//! The arguments of `encryption`.

use clap::Subcommand;
use std::path::PathBuf;

/// `encryption`.
#[derive(Subcommand, Debug)]
pub(crate) enum EncryptionCommand {
    /// Write a new master key to a file
    Keygen {
        /// The file; only its owner can read it
        file: PathBuf,
        /// Put the key before those that the file has, for `encryption rotate`
        #[arg(long)]
        prepend: bool,
    },
    /// Show whether each member's files are encrypted, and under which keys
    Status,
    /// Let each member read its master keys again, and write its files under a new data key
    ///
    /// The members serve meanwhile, and take turns. Each uses the first key of its file or command from then on.
    Rotate {
        /// Keep the data keys, so that only a few small files are written
        #[arg(long)]
        master_only: bool,
        /// Do not wait until the files are written; all members then work at once
        #[arg(long, conflicts_with = "master_only")]
        no_wait: bool,
    },
}
