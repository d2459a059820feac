//! Defines the arguments of `encryption`.

use clap::Subcommand;
use std::path::PathBuf;

/// Subcommands of `encryption`.
#[derive(Subcommand, Debug)]
pub(crate) enum EncryptionCommand {
    /// Generate a master key and write it to a file
    Keygen {
        /// Key file to write; it will be readable only by its owner
        file: PathBuf,
        /// Add the new key before the existing keys in the file, to prepare for `encryption rotate`
        #[arg(long)]
        prepend: bool,
    },
    /// Show whether each member's files are encrypted, and with which keys
    Status,
    /// Reload each member's master keys and re-encrypt its files with a new data key
    ///
    /// Members rotate one at a time and keep serving requests. Afterwards, each member uses the
    /// first master key from its key file or key command.
    Rotate {
        /// Rotate only the master key and keep the data keys, which rewrites just a few small files
        #[arg(long)]
        master_only: bool,
        /// Do not wait for the files to be rewritten; all members then rotate concurrently
        #[arg(long, conflicts_with = "master_only")]
        no_wait: bool,
    },
}
